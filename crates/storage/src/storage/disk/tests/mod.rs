//! The durable log against a model that is a plain vector.

mod checkpoints;
mod crashes;
mod damage;
mod direct;
mod failures;
mod growth;
mod levels;
mod light_checkpoints;
mod log_starts;
pub(super) mod model;
mod reads;
mod real_crashes;
mod real_files;
mod rolls;
mod round_trips;
mod salvage;
mod spares;

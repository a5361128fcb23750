//! Tests of the components without a `Replica`. The simulator tests them together.

mod database;
mod gate;
mod notifier;
mod pause;

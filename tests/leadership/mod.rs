//! Who leads, who may ask for it, and what becomes of accepted logs when leadership moves.

mod diverged;
mod elections;
mod preference;
mod requests;
mod restored_alone;

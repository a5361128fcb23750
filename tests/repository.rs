//! Tests of the source layout, the manual and the scripts.
//!
//! They start hundreds of processes. Each child briefly inherits the program's listeners and locks,
//! which could make a restart fail in the tests of the library.

mod layers;
mod manual;
mod readme;
mod scripts;
mod tutorial;

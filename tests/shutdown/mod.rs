//! How processes end: goodbyes, drains, and callbacks that do not return.

mod drains;
mod goodbyes;
mod stuck_callbacks;

//! The short texts that members publish, such as their addresses for clients.

use std::collections::BTreeMap;

use super::{lifecycle, registration, HelperError};
use crate::transport::PublishedText;

/// As [`crate::Shard::publish`]. It can be called at any time, and holds until the shutdown.
///
/// # Errors
/// `Invalid` for more than 512 bytes or a control character.
pub fn publish(text: &str) -> Result<(), HelperError> {
    registration::step_down().set_text(PublishedText::new(text).map_err(HelperError::Invalid)?);
    Ok(())
}

/// As [`crate::State::published`], except that this process's own text takes a moment to appear. It is
/// empty before `setup2`, and never blocks.
pub fn published() -> BTreeMap<String, String> {
    lifecycle::instance().map(|it| it.published()).unwrap_or_default()
}

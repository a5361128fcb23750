//! Former items of `storage`.

/// The former path of `storage::snapshot::PartReader`.
#[deprecated(note = "moved to `storage::snapshot::PartReader`")]
pub type PartReader = crate::storage::snapshot::PartReader;

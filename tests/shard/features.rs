//! Cargo unifies the features of a crate, so those that the library enables also affect its host.

#[test]
fn no_log_level_is_compiled_out() {
    assert_eq!(log::STATIC_MAX_LEVEL, log::LevelFilter::Trace);
    // These are slog's defaults.
    let level = if cfg!(debug_assertions) { slog::Level::Debug } else { slog::Level::Info };
    assert_eq!(slog::__slog_static_max_level().as_usize(), level.as_usize());
    // The features for release builds have no effect in this one.
    assert!(!include_str!("../../Cargo.toml").contains("max_level_"));
}

#[test]
fn serde_json_sorts_keys_and_normalizes_numbers() {
    let value: serde_json::Value = serde_json::from_str(r#"{"b":1.50,"a":2}"#).unwrap();
    assert_eq!(value.to_string(), r#"{"a":2,"b":1.5}"#);
}

//! A test for `examples/rust`, whose dependency on Ottla has no features.

use ottla::TestBroker;

#[test]
fn a_setting_whose_feature_is_off_is_refused() {
    let store = std::env::temp_dir().join(format!("ottla-store-{}", std::process::id()));
    let url = format!("file://{}", store.display());
    let builder = TestBroker::builder;
    for (builder, feature) in [
        (builder().schema_registry(), "`schema-registry`"),
        (builder().seed("kafka"), "`seed`"),
        (builder().setting("ottla.remote.storage.url", url), "`tiered-storage`"),
        (
            builder().setting("ottla.http.view.schema.registry.url", "http://127.0.0.1:1"),
            "`program`",
        ),
        (builder().setting("ottla.http.view.write.enable", "true"), "`program`"),
    ] {
        let error = builder.clone().start().unwrap_err().to_string();
        assert!(error.contains(feature), "{error}");
        let error = builder.start_cluster(3).unwrap_err().to_string();
        assert!(error.contains(feature), "{error}");
    }
    assert!(!store.exists());
}

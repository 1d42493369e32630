//! What release 0.6.0 (e29fbd5) changed in the API: it added no name, moved one, and gave a key an effect. This file
//! is frozen: if it stops compiling, fix the library.

use minikafka_client::{Client, ClientBuilder, GroupMetadata};

const _: fn(&'static str) -> GroupMetadata = GroupMetadata::new;
const _: fn(String) -> GroupMetadata = GroupMetadata::new;

#[tokio::test]
async fn metadata_max_idle_takes_any_value_and_warns_of_a_bad_one() {
    for (value, warnings) in [("600000", 0), ("1", 1), ("soon", 1)] {
        let builder = Client::builder().bootstrap("127.0.0.1:1").quiet();
        let client = builder.set("metadata.max.idle.ms", value).and_then(ClientBuilder::build).expect(value);
        assert_eq!(client.warnings().len(), warnings, "{value}: {:?}", client.warnings());
    }
}

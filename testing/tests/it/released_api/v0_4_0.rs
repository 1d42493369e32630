//! The API that release 0.4.0 (45383b7) added. This file is frozen: if it stops compiling, fix the library.

use minikafka_client::{Admin, BrokerId, Connector, Error, ErrorCode};

const _: fn(&Connector) -> &'static str = Connector::security_protocol;

#[expect(dead_code, reason = "it only has to compile")]
async fn administer(admin: &Admin) -> Result<(), Error> {
    admin.uncordon_broker(BrokerId(1)).await
}

#[test]
fn an_error_code_names_its_java_exception() {
    let class: String = ErrorCode::NotEnoughReplicas.exception_class();
    assert_eq!(class, "NotEnoughReplicasException");
}

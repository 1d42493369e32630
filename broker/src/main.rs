//! The broker binary: `minikafka-broker --config FILE [-X KEY=VALUE]...`.

use std::process::ExitCode;
use std::sync::Arc;

use minikafka_node::RoleBinary;

fn main() -> ExitCode {
    RoleBinary::Broker.main(option_env!("MINIKAFKA_COMMIT"), |config, shutdown| {
        minikafka_broker::run(Arc::new(config), shutdown)
    })
}

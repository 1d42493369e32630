//! The controller binary: `minikafka-controller --config FILE [-X KEY=VALUE]...`.

use std::process::ExitCode;

use minikafka_node::RoleBinary;

fn main() -> ExitCode {
    RoleBinary::Controller.main(option_env!("MINIKAFKA_COMMIT"), minikafka_controller::run)
}

//! Whether a container's node is a broker, a controller or both, as `process.roles` says.

/// The role of the container's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Broker,
    Controller,
    /// A combined node: a broker and a controller in one process.
    Node,
}

impl Role {
    /// Returns the subcommand that runs this role.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Role::Broker => "broker",
            Role::Controller => "controller",
            Role::Node => "node",
        }
    }

    pub(crate) const fn is_broker(self) -> bool {
        matches!(self, Role::Broker | Role::Node)
    }

    pub(crate) const fn is_controller(self) -> bool {
        matches!(self, Role::Controller | Role::Node)
    }

    /// Parses the value of `process.roles`. The order of the roles does not matter.
    pub(super) fn parse(roles: &str) -> Result<Role, String> {
        let mut roles: Vec<&str> = roles.split(',').map(str::trim).filter(|role| !role.is_empty()).collect();
        roles.sort_unstable();
        match roles.as_slice() {
            ["broker"] => Ok(Role::Broker),
            ["controller"] => Ok(Role::Controller),
            ["broker", "controller"] => Ok(Role::Node),
            _ => Err(format!(
                "process.roles (KAFKA_PROCESS_ROLES) is {roles:?}; expected broker, controller, or \
             broker,controller"
            )),
        }
    }
}

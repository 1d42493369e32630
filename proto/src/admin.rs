//! The admin commands that brokers forward to the controller, each with its response type.

use crate::cluster::{
    AlterClientQuotas, AlterConfigs, AlterScramCredentials, ChangeVoters, CreateAcls, CreatePartitions,
    CreateTopics, CreatedTopics, DeleteAcls, DeleteTopics, DeletedAcls, DeletedTopics, DescribeQuorum,
    ElectLeaders, IncrementalAlterConfigs, ListReassignments, Outcomes, PartitionOutcomes, QuorumState,
    ReassignPartitions, Reassignments, TopicOutcomes, UnregisterBroker, UpdateFeatures, admin_request,
    admin_response,
};

/// A client's admin command, which the active controller executes.
pub trait AdminCommand: Send + 'static {
    /// The response type.
    type Answer: Send + 'static;
    /// The command's name in logs and events.
    const NAME: &'static str;

    /// Wraps the command in the `oneof` of an admin request.
    fn wrap(self) -> admin_request::Command;

    /// Takes this command's response out of the `oneof` of an admin response. Returns `None` if the response
    /// is of another type.
    fn unwrap(response: admin_response::Answer) -> Option<Self::Answer>;
}

/// Implements [`AdminCommand`] for each `Command => Response` pair.
macro_rules! admin_commands {
    ($($command:ident => $response:ident;)*) => {$(
        impl AdminCommand for $command {
            type Answer = $response;
            const NAME: &'static str = stringify!($command);

            fn wrap(self) -> admin_request::Command {
                admin_request::Command::$command(self)
            }

            fn unwrap(response: admin_response::Answer) -> Option<$response> {
                match response {
                    admin_response::Answer::$response(response) => Some(response),
                    _ => None,
                }
            }
        }
    )*};
}

admin_commands! {
    CreateTopics => CreatedTopics;
    DeleteTopics => DeletedTopics;
    CreatePartitions => TopicOutcomes;
    ElectLeaders => PartitionOutcomes;
    ReassignPartitions => Outcomes;
    ListReassignments => Reassignments;
    IncrementalAlterConfigs => Outcomes;
    AlterConfigs => Outcomes;
    UnregisterBroker => Outcomes;
    UpdateFeatures => Outcomes;
    DescribeQuorum => QuorumState;
    ChangeVoters => Outcomes;
    CreateAcls => Outcomes;
    DeleteAcls => DeletedAcls;
    AlterScramCredentials => Outcomes;
    AlterClientQuotas => Outcomes;
}

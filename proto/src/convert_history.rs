//! Converts the history in a broker's registration.

use minikafka_metadata::{BrokerHistory, MetadataLoss, Position, UsedIds};
use minikafka_model::{BrokerEpoch, MetadataOffset, PartitionEpoch, ProducerId, Term};

use crate::cluster;
use crate::convert_founding::{decode_founding, encode_founding};

impl From<BrokerHistory> for cluster::BrokerHistory {
    fn from(BrokerHistory { used, loss }: BrokerHistory) -> Self {
        cluster::BrokerHistory {
            offset: used.applied.offset.0,
            term: used.applied.term.0,
            checksum: used.checksum,
            broker_epoch: used.broker_epoch.0,
            partition_epoch: used.partition_epoch.0,
            next_producer_id: used.next_producer_id.0,
            founding: encode_founding(used.founding),
            accepts_loss: loss == MetadataLoss::Accepted,
        }
    }
}

impl From<cluster::BrokerHistory> for BrokerHistory {
    fn from(it: cluster::BrokerHistory) -> Self {
        let used = UsedIds {
            applied: Position { offset: MetadataOffset(it.offset), term: Term(it.term) },
            checksum: it.checksum,
            broker_epoch: BrokerEpoch(it.broker_epoch),
            partition_epoch: PartitionEpoch(it.partition_epoch),
            next_producer_id: ProducerId(it.next_producer_id),
            founding: decode_founding(&it.founding),
        };
        BrokerHistory {
            used,
            loss: if it.accepts_loss { MetadataLoss::Accepted } else { MetadataLoss::Unknown },
        }
    }
}

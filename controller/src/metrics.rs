//! The controller's metrics for `/metrics`.

use minikafka_explain::RefusalReason;
use minikafka_metadata::Image;
use minikafka_model::metric::controller as list;
use minikafka_node::Scrape;

use crate::shared::{Picture, Shared};

/// Adds all of this controller's metrics to a scrape.
pub(crate) fn scrape(shared: &Shared, scrape: &mut Scrape) {
    let picture = shared.picture.load();
    let image = &picture.image;
    brokers(shared, image, scrape);
    partitions(image, scrape);
    raft(&picture, scrape);
    refused_nodes(shared, scrape);
    scrape.put(&list::ACTIVE, &[], i64::from(picture.active));
    scrape.put(&list::LAST_APPLIED, &[], image.offset().map_or(-1, |at| at.0));
    scrape.put(&list::LAST_COMMITTED, &[], picture.quorum.committed.0 - 1);
    scrape.put(&list::WAITING, &[], picture.stats.waiting_commands);
    scrape.put(&list::UNCOMMITTED, &[], picture.stats.uncommitted_commands);
    scrape.put(&list::BECAME_ACTIVE, &[], picture.stats.activations);
    scrape.put(&list::DAMAGE_FOUND, &[], picture.stats.damage_found);
    scrape.put(&list::STALLED, &[], i64::from(picture.stats.stalled));
    scrape.put(&list::UNCLEAN_ELECTIONS, &[], shared.metrics.unclean_elections.get());
    scrape.put(&list::ELR_ELECTIONS, &[], shared.metrics.elr_elections.get());
}

fn refused_nodes(shared: &Shared, scrape: &mut Scrape) {
    let refused = shared.refused_nodes();
    let duplicates = refused.iter().filter(|node| node.reason == RefusalReason::Duplicate).count();
    scrape.put(&list::REFUSED_NODES, &[&"duplicate_node"], duplicates);
    scrape.put(&list::REFUSED_NODES, &[&"second_cluster"], refused.len() - duplicates);
}

fn brokers(shared: &Shared, image: &Image, scrape: &mut Scrape) {
    let now = shared.clock.mono();
    let contacts = shared.contacts.lock();
    let (mut fenced, mut leaving) = (0, 0);
    for broker in image.brokers().values() {
        // Kafka's numbers of the states of a registration.
        let state = match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) => 10,
            (false, true) => 20,
            (false, false) => 30,
        };
        fenced += usize::from(broker.fenced);
        leaving += usize::from(broker.in_controlled_shutdown);
        scrape.put(&list::BROKER_REGISTRATION, &[&broker.id], state);
        if let Some(contact) = contacts.get(&broker.id).filter(|contact| contact.epoch == broker.epoch) {
            scrape.put(&list::HEARTBEAT_AGE, &[&broker.id], now.since(contact.at).as_millis());
        }
    }
    scrape.put(&list::FENCED_BROKERS, &[], fenced);
    scrape.put(&list::ACTIVE_BROKERS, &[], image.brokers().len() - fenced);
    scrape.put(&list::LEAVING_BROKERS, &[], leaving);
    scrape.put(&list::RAFT_OBSERVERS, &[], contacts.len());
}

fn partitions(image: &Image, scrape: &mut Scrape) {
    let (mut all, mut offline, mut imbalanced) = (0, 0, 0);
    for (_, partition) in image.partitions() {
        all += 1;
        offline += usize::from(partition.leader.is_none());
        imbalanced += usize::from(partition.leader != partition.preferred_leader());
    }
    scrape.put(&list::TOPICS, &[], image.topics().len());
    scrape.put(&list::PARTITIONS, &[], all);
    scrape.put(&list::OFFLINE_PARTITIONS, &[], offline);
    scrape.put(&list::IMBALANCE, &[], imbalanced);
}

fn raft(picture: &Picture, scrape: &mut Scrape) {
    let quorum = &picture.quorum;
    scrape.put(&list::RAFT_STATE, &[&quorum.role.word()], 1);
    scrape.put(&list::RAFT_LEADER, &[], quorum.leader.map_or(-1, |id| id.0));
    scrape.put(&list::RAFT_EPOCH, &[], quorum.term.0);
    scrape.put(&list::RAFT_HIGH_WATERMARK, &[], quorum.committed.0);
    scrape.put(&list::RAFT_LOG_END, &[], quorum.log_end.0);
    scrape.put(&list::RAFT_VOTERS, &[], quorum.voters.len());
    if quorum.leader == Some(quorum.id) {
        for voter in quorum.voters.iter().filter(|voter| voter.id != quorum.id) {
            let has = voter.match_end.map_or(0, |end| end.0);
            scrape.put(&list::RAFT_VOTER_LAG, &[&voter.id], (quorum.log_end.0 - has).max(0));
        }
    }
}

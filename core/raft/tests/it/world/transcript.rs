//! Transcripts: commands followed by their output. A replay must produce the same text.
//!
//! Lines starting with `#` are comments, lines starting with `> ` are commands, and the rest is output.

use std::time::Duration;

use minikafka_model::ControllerId;
use minikafka_raft::{Input, Message, Payload, Raft, SeededBug, VoterChange};

use super::World;

/// Replays the commands and returns the resulting transcript.
pub fn run(text: &str, bug: Option<SeededBug>) -> String {
    let mut world = World::new(3, 1, bug);
    world.transcript = Some(Vec::new());
    let mut lines = Vec::new();
    for line in text.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            lines.push(line.to_owned());
            world = perform(world, command);
            lines.append(world.transcript.as_mut().expect("a transcript is told"));
        } else if line.starts_with('#') || line.is_empty() {
            lines.push(line.to_owned());
        }
    }
    world.check_logs();
    lines.join("\n") + "\n"
}

fn ids(words: &[&str]) -> Vec<ControllerId> {
    words.iter().filter_map(|word| word.parse().ok().map(ControllerId)).collect()
}

fn perform(mut world: World, command: &str) -> World {
    let words: Vec<&str> = command.split_whitespace().collect();
    let (verb, rest) = words.split_first().expect("a command");
    let who = ids(rest);
    match (*verb, who.as_slice()) {
        ("quorum", [size]) => {
            world = World::new(size.0, 1, world.bug);
            world.transcript = Some(Vec::new());
        }
        ("founders", all) => world.founders = all.iter().copied().collect(),
        ("make-dynamic", [leader]) => world.make_dynamic(*leader),
        ("add", &[leader, id]) => world.change_voters(leader, VoterChange::Add { id, directory: None }),
        ("remove", &[leader, id]) => world.change_voters(leader, VoterChange::Remove { id, directory: None }),
        ("start", all) => all.iter().for_each(|id| world.start(*id)),
        ("crash", all) => all.iter().for_each(|id| world.crash(*id, false)),
        ("power-off", all) => all.iter().for_each(|id| world.crash(*id, true)),
        ("wipe", all) => all.iter().for_each(|id| world.wipe(*id)),
        ("cut", [one]) => world.cut_off(*one),
        ("cut", [one, other]) => world.cut.extend([(*one, *other), (*other, *one)]),
        ("heal", []) => world.cut.clear(),
        ("sync-off", all) => world.no_sync.extend(all),
        ("sync-on", all) => world.no_sync.retain(|id| !all.contains(id)),
        ("drop", []) => world.drop_messages(),
        // The oldest message under way from one to the other, then the next named pair, and so on.
        ("hand-over", pairs) => {
            for &[from, to] in pairs.as_chunks().0 {
                world.pass_message(from, to);
            }
        }
        ("snapshot-again", [from, sent_to, now_to]) => world.pieces_again(*from, *sent_to, *now_to),
        ("sync", all) => all.iter().for_each(|id| world.sync_now(*id)),
        ("deliver", []) => world.deliver(),
        ("pass", [ms]) => world.now += u64::from(ms.0.unsigned_abs()) * 1000,
        ("run", [ms]) => world.run_for(Duration::from_millis(u64::from(ms.0.unsigned_abs()))),
        ("timeout", [id]) => {
            let deadline = world.nodes[id].raft.as_ref().map_or(world.now, |raft| raft.deadline().0);
            world.now = world.now.max(deadline);
            world.input(*id, Input::Tick);
        }
        ("closed", [id, peer]) => world.input(*id, Input::PeerClosed(*peer)),
        ("propose", [id, ..]) => rest[1..].iter().for_each(|text| world.propose_to(*id, text)),
        // An entry large enough to need its own append request.
        ("propose-large", [id]) => world.propose_to(*id, &format!("{:>250}", rest[1])),
        ("transfer", [id]) => world.input(*id, Input::TransferLeadership { to: None }),
        ("transfer", [id, to]) => world.input(*id, Input::TransferLeadership { to: Some(*to) }),
        ("compact", [id]) => world.compact(*id),
        ("messages", []) => world.record_messages = rest == ["on"],
        ("show", []) => show(&mut world),
        _ => panic!("the transcript commands '{command}', which nobody understands"),
    }
    world
}

fn show(world: &mut World) {
    let mut lines = Vec::new();
    for node in world.nodes.values() {
        let entry = |at: usize| {
            let entry = &node.disk.entries[at];
            let text = match &entry.payload {
                Payload::NoOp => "no-op".to_owned(),
                Payload::Voters(_) => "voters".to_owned(),
                Payload::Command(bytes) => String::from_utf8_lossy(bytes).trim().to_owned(),
            };
            let mark = if at < node.disk.synced { "" } else { "*" };
            format!("{}:{text}{mark}", entry.term)
        };
        let entries: Vec<String> = (0..node.disk.entries.len()).map(entry).collect();
        let state = node.raft.as_ref().map_or("is down".to_owned(), |raft: &Raft| {
            let status = raft.status();
            let waiting = status.waiting.map_or_else(String::new, |it| format!("; {it}"));
            format!("{} term {} committed {}{waiting}", status.role, status.term, status.committed)
        });
        let from =
            if node.disk.start > 0 { format!("snapshot up to {}, ", node.disk.start) } else { String::new() };
        lines.push(format!("  {} {state}; log {from}[{}]", node.id, entries.join(" ")));
    }
    lines.into_iter().for_each(|line| world.record(|| line));
}

/// A message in a few words.
pub fn words(message: &Message) -> String {
    match message {
        Message::VoteRequest(it) => format!(
            "{} for term {}? my log ends at {} in term {}",
            if it.pre_vote { "would you vote" } else { "vote" },
            it.term,
            it.log.end,
            it.log.last_term
        ),
        Message::VoteResponse(it) => match it.refusal {
            None => format!("yes, for term {}", it.term),
            Some(why) => format!("no, {} (term {})", why.word(), it.term),
        },
        Message::AppendRequest(it) => {
            let term = it.term;
            format!(
                "term {term}: {} entries from {} after term {}, committed {}",
                it.entries.len(),
                it.start,
                it.start_term,
                it.committed
            )
        }
        Message::AppendResponse(it) => match it.conflict {
            None => format!("received {}, durable {} (term {})", it.received, it.durable, it.term),
            Some(conflict) => match conflict.term {
                Some(term) => {
                    format!("conflict: here term {term} from {} on (term {})", conflict.offset, it.term)
                }
                None => format!("conflict: my log ends at {} (term {})", conflict.offset, it.term),
            },
        },
        Message::SnapshotRequest(it) => {
            format!("snapshot up to {}, bytes {} of {}", it.info.end, it.position, it.info.size)
        }
        Message::SnapshotResponse(it) if it.done => format!("snapshot up to {} is in place", it.end),
        Message::SnapshotResponse(it) => format!("snapshot up to {}: next byte {}", it.end, it.next_position),
        Message::TimeoutNow { term } => format!("take over from term {term}"),
    }
}

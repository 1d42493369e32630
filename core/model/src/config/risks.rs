//! Warnings for valid settings that risk data loss or unavailability.

use super::effect::min_isr_warning;

/// Returns the risk of a topic or broker setting. `replicas` is the replication factor that it applies to.
pub fn setting_risk(key: &str, value: &str, replicas: Option<usize>) -> Option<String> {
    let value = value.trim();
    match key {
        "min.insync.replicas" => {
            let replicas = replicas?;
            if replicas > 1 && value.parse() == Ok(replicas) {
                return Some(format!(
                    "{key}={replicas} equals the replication factor, so writes with acks=all fail while \
                     any one replica is down or restarting; add a replica or lower the minimum to avoid that"
                ));
            }
            min_isr_warning(value, replicas)
        }
        "unclean.leader.election.enable" if value.eq_ignore_ascii_case("true") && replicas != Some(1) => {
            Some(format!(
                "{key}=true lets an out-of-sync replica become leader, which loses acknowledged records"
            ))
        }
        _ => None,
    }
}

/// Warns about an even number of controllers, which tolerates no more failures than the odd number below it.
pub fn quorum_risk(voters: usize) -> Option<String> {
    (voters > 0 && voters.is_multiple_of(2)).then(|| {
        format!(
            "a quorum of {voters} controllers needs {} for a majority, so it tolerates no more failures \
             than a quorum of {}; use an odd number",
            voters / 2 + 1,
            voters - 1
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_risky_values_warn() {
        let min_isr = "min.insync.replicas";
        let unclean = "unclean.leader.election.enable";
        for (key, value, replicas, text) in [
            (min_isr, "2", Some(1), "the effective minimum is 1"),
            (min_isr, " 3", Some(3), "any one replica is down"),
            (unclean, "TRUE", None, "loses acknowledged records"),
        ] {
            assert!(setting_risk(key, value, replicas).expect(key).contains(text), "{key}={value}");
        }
        for (key, value, replicas) in [
            (min_isr, "1", 1),
            (min_isr, "2", 3),
            (min_isr, "x", 3),
            (unclean, "false", 3),
            (unclean, "true", 1),
        ] {
            assert_eq!(setting_risk(key, value, Some(replicas)), None, "{key}={value}");
        }
        assert_eq!((0..6).filter(|voters| quorum_risk(*voters).is_some()).collect::<Vec<_>>(), [2, 4]);
    }
}

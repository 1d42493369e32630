package minikafka.junit;

import java.util.Set;
import java.util.stream.Stream;

/** Runs a test's commands, and first collects the evidence that they may destroy. */
final class Cluster {
    private static final Set<String> CHANGES_RULES = Set.of("fail", "clear", "heal", "scenario");
    private static final Set<String> STOPS_NODES = Set.of("kill", "stop", "restart", "pause", "scenario");

    final Commands commands;
    final RuleHits rules;
    final NodeExits exits;
    final ClientWatch clients;

    /** The supervisor is null for a cluster that somebody else has started. */
    Cluster(Commands commands, Supervisor supervisor) {
        this.commands = commands;
        rules = new RuleHits(commands);
        exits = new NodeExits(commands, supervisor);
        clients = new ClientWatch(commands);
    }

    String run(String... arguments) {
        boolean isOfLab = arguments.length > 0 && arguments[0].equals("lab");
        boolean stopsNodes = isOfLab && Stream.of(arguments).anyMatch(STOPS_NODES::contains);
        if (isOfLab) {
            collect();
        }
        // A broker that exits forgets its clients. Other actions skip this look, which waits for stopped brokers.
        if (stopsNodes) {
            clients.collect();
        }

        String output;
        try {
            output = commands.run(arguments);
        } catch (IllegalStateException error) {
            throw withReason(error);
        }
        if (isOfLab && Stream.of(arguments).anyMatch(CHANGES_RULES::contains)) {
            rules.collectChanges();
        }
        if (stopsNodes) {
            exits.collectRequested();
        }
        return output;
    }

    void heal() {
        collect();
        rules.clearAll();
        try {
            commands.run("lab", "heal", "--wait");
        } finally {
            collectExits();
        }
    }

    void collect() {
        rules.collect();
        collectExits();
    }

    private void collectExits() {
        for (long broker : exits.collect()) {
            rules.lostBroker(broker);
            clients.lostBroker();
        }
    }

    /** Only the command's text tells: a missing controller has the same exit code. */
    private static boolean isTopicOrGroupMissing(String message) {
        return message.contains("does not exist") || message.contains("no coordinator yet");
    }

    /** A topic or group is also missing if the application has created it in another cluster. */
    private IllegalStateException withReason(IllegalStateException error) {
        String message = error.getMessage();
        if (!isTopicOrGroupMissing(message)) {
            return error;
        }
        clients.collect();
        return clients.wentElsewhere()
                .map(reason -> reason + "\n" + message)
                .or(() -> clients.noClient().map(hint -> message + "\n" + hint))
                .map(text -> new IllegalStateException(text, error))
                .orElse(error);
    }
}

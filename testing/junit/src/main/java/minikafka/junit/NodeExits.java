package minikafka.junit;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Finds the nodes that have exited, and tells a crash from a kill or a stop. */
final class NodeExits {
    /**
     * The results of SIGHUP, SIGINT, SIGQUIT, SIGKILL and SIGTERM, which a node never sends to itself. It exits with 0
     * after a controlled shutdown, and with 130 or 143 if a second signal cuts that short.
     */
    private static final Pattern STOPPED =
            Pattern.compile("\\b(exit code (0|130|143)|signal (1|2|3|9|15)|SIGKILL|not started)\\b");

    private record Crash(long node, String details) {}

    private final Commands commands;
    /** Null if the cluster belongs to {@code minikafka run}. */
    private final Supervisor supervisor;

    private final Set<Crash> crashes = new HashSet<>();
    private final Set<Long> mayCrash = new HashSet<>();
    /** The brokers that the last status has shown as exited. */
    private final Set<Long> exitedBrokers = new HashSet<>();

    private int eventsRead;

    NodeExits(Commands commands, Supervisor supervisor) {
        this.commands = commands;
        this.supervisor = supervisor;
    }

    synchronized void allowCrash(long node) {
        mayCrash.add(node);
    }

    /** Returns the brokers that are known to have exited without the lab since the last call. */
    synchronized List<Long> collect() {
        if (supervisor == null) {
            return collectFromStatus();
        }

        List<Long> lostBrokers = new ArrayList<>();
        List<Json> events = supervisor.events("ended");
        for (Json event : events.subList(eventsRead, events.size())) {
            if (isCrash(event.text("how"))) {
                String log = event.list("log").stream().map(it -> "\n  | " + it.scalar()).collect(Collectors.joining());
                crashes.add(new Crash(event.number("id"), "it " + event.text("how") + ". Its last lines:" + log));
            }
            if (event.text("requested").equals("false") && !event.text("role").equals("controller")) {
                lostBrokers.add(event.number("id"));
            }
        }
        eventsRead = events.size();
        return lostBrokers;
    }

    /** Call this after a command that stops nodes, because the status does not say who has caused an exit. */
    synchronized void collectRequested() {
        if (supervisor == null) {
            collectFromStatus();
        }
    }

    /** Returns the brokers that have newly exited. The status shows an exit only until the node is started again. */
    private List<Long> collectFromStatus() {
        List<Long> lostBrokers = new ArrayList<>();
        for (Json node : Json.parse(commands.run("lab", "status", "--output=json")).list("nodes")) {
            String how = node.text("exit");
            if (how != null && isCrash(how)) {
                crashes.add(new Crash(node.number("id"), how + ". `minikafka run` has printed its last lines"));
            }
            if (how == null) {
                exitedBrokers.remove(node.number("id"));
            } else if (!node.text("role").equals("controller") && exitedBrokers.add(node.number("id"))) {
                lostBrokers.add(node.number("id"));
            }
        }
        return lostBrokers;
    }

    private static boolean isCrash(String how) {
        return !STOPPED.matcher(how).find();
    }

    /** Reports each crash once, and ends what {@link #allowCrash} has allowed. */
    synchronized void report(Verdict verdict) {
        for (Crash crash : crashes) {
            if (!mayCrash.contains(crash.node)) {
                verdict.fail("minikafka node " + crash.node + " crashed: " + crash.details);
            }
        }
        crashes.clear();
        mayCrash.clear();
    }
}

package minikafka.junit;

import java.lang.management.ManagementFactory;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import javax.management.JMException;
import javax.management.MBeanServer;
import javax.management.MBeanServerDelegate;
import javax.management.MBeanServerNotification;
import javax.management.Notification;
import javax.management.NotificationListener;
import javax.management.ObjectName;

/**
 * Watches the Kafka clients of this JVM through the metrics that they register with JMX. That shows whether a client
 * has reached a cluster, though not which one.
 */
final class JvmClients implements NotificationListener {
    private final MBeanServer server = ManagementFactory.getPlatformMBeanServer();
    private final Set<String> created = ConcurrentHashMap.newKeySet();
    private final Set<String> connected = ConcurrentHashMap.newKeySet();
    /** The records that each producer had sent at the start. */
    private final Map<ObjectName, Double> sentBefore = new HashMap<>();

    private boolean isListening;

    void start() {
        try {
            for (ObjectName name : server.queryNames(new ObjectName("kafka.producer:type=producer-metrics,*"), null)) {
                sentBefore.put(name, recordsSent(name));
            }
            server.addNotificationListener(MBeanServerDelegate.DELEGATE_NAME, this, null, null);
            isListening = true;
        } catch (JMException error) {
            throw new IllegalStateException("cannot watch the Kafka clients of this JVM", error);
        }
    }

    void stop() {
        try {
            if (isListening) {
                server.removeNotificationListener(MBeanServerDelegate.DELEGATE_NAME, this);
            }
        } catch (JMException error) {
            throw new IllegalStateException("cannot stop watching the Kafka clients of this JVM", error);
        }
    }

    /** The ids of the clients that were created since the start and have found a broker, even if they are closed. */
    Set<String> newClients() {
        return new TreeSet<>(connected);
    }

    /** The ids of the producers that existed at the start, and have sent records since. */
    Set<String> earlierProducers() {
        Set<String> ids = new TreeSet<>();
        sentBefore.forEach((name, before) -> {
            if (recordsSent(name) > before) {
                ids.add(clientId(name));
            }
        });
        return ids;
    }

    @Override
    public void handleNotification(Notification notification, Object handback) {
        if (!notification.getType().equals(MBeanServerNotification.REGISTRATION_NOTIFICATION)) {
            return;
        }
        ObjectName name = ((MBeanServerNotification) notification).getMBeanName();
        if (!name.getDomain().startsWith("kafka.") || name.getKeyProperty("client-id") == null) {
            return;
        }

        // A bootstrap server has a negative id, as in node--1. Other ids come from a cluster's metadata.
        String node = name.getKeyProperty("node-id");
        boolean isOfBroker = node != null && node.matches("node-\\d+");
        // Unlike a client's other beans, this one is not registered again while the client closes.
        if ("kafka-metrics-count".equals(name.getKeyProperty("type"))) {
            created.add(clientId(name));
        } else if (isOfBroker && created.contains(clientId(name))) {
            connected.add(clientId(name));
        }
    }

    private double recordsSent(ObjectName producer) {
        try {
            return ((Number) server.getAttribute(producer, "record-send-total")).doubleValue();
        } catch (JMException closed) {
            return 0;
        }
    }

    private static String clientId(ObjectName name) {
        String id = String.valueOf(name.getKeyProperty("client-id"));
        return id.startsWith("\"") ? ObjectName.unquote(id) : id;
    }
}

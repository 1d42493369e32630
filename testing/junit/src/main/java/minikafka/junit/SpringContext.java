package minikafka.junit;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * The application context that Spring caches for a test class. It is reached by reflection, so that the extension
 * needs no Spring.
 */
final class SpringContext {
    private static final String EXTENSION = "org.springframework.test.context.junit.jupiter.SpringExtension";

    private final ClassLoader loader;
    /** A {@code TestContext}. All of these share one cache. */
    private final Object testContext;

    private SpringContext(Class<?> testClass) throws ReflectiveOperationException {
        loader = testClass.getClassLoader();
        Object manager = type("test.context.TestContextManager").getConstructor(Class.class).newInstance(testClass);
        testContext = call(manager, "getTestContext");
    }

    /** Empty unless the class, or one around it, is a Spring test. */
    static Optional<SpringContext> of(ExtensionContext context) {
        boolean usesSpring = Stream.iterate(context, it -> it != null, it -> it.getParent().orElse(null))
                .flatMap(it -> it.getTestClass().stream())
                .flatMap(it -> AnnotationSupport.findRepeatableAnnotations(it, ExtendWith.class).stream())
                .flatMap(annotation -> Stream.of(annotation.value()))
                .anyMatch(extension -> extension.getName().equals(EXTENSION));
        try {
            return usesSpring ? Optional.of(new SpringContext(context.getRequiredTestClass())) : Optional.empty();
        } catch (ReflectiveOperationException misconfigured) {
            // Spring is about to fail in the same way, with its own message.
            return Optional.empty();
        }
    }

    /** Closes the context as {@code @DirtiesContext} does, if Spring has it. */
    void close() {
        try {
            if (isLoaded()) {
                Class<?> mode = type("test.annotation.DirtiesContext$HierarchyMode");
                Object exhaustive = mode.getField("EXHAUSTIVE").get(null);
                testContext.getClass().getMethod("markApplicationContextDirty", mode).invoke(testContext, exhaustive);
            }
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("cannot close Spring's cached context", error);
        }
    }

    /** Whether Spring has the context, and started it before this time. Spring 7 resumes it to tell. */
    boolean isOlderThan(long epochMs) {
        try {
            return isLoaded() && (long) call(application(), "getStartupDate") < epochMs;
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("cannot read Spring's cached context", error);
        }
    }

    /** The {@code bootstrap.servers} of each producer and consumer factory, by the name of its bean. */
    Map<String, String> addresses() {
        Map<String, String> addresses = new TreeMap<>();
        for (String type : List.of("kafka.core.ProducerFactory", "kafka.core.ConsumerFactory")) {
            beans(type).forEach((name, bean) -> address(bean).ifPresent(it -> addresses.put(name.toString(), it)));
        }
        return addresses;
    }

    private Map<?, ?> beans(String type) {
        try {
            if (!isLoaded()) {
                return Map.of();
            }
            var beansOfType = type("beans.factory.ListableBeanFactory").getMethod("getBeansOfType", Class.class);
            return (Map<?, ?>) beansOfType.invoke(application(), type(type));
        } catch (ReflectiveOperationException withoutSpringKafka) {
            return Map.of();
        }
    }

    private static Optional<String> address(Object factory) {
        // A mock would count the call, and other factories need not know their configuration.
        if (!factory.getClass().getSimpleName().matches("DefaultKafka(Producer|Consumer)Factory")) {
            return Optional.empty();
        }
        try {
            Map<?, ?> config = (Map<?, ?>) call(factory, "getConfigurationProperties");
            return Optional.ofNullable(config.get("bootstrap.servers")).map(Object::toString);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("cannot read the configuration of " + factory, error);
        }
    }

    private boolean isLoaded() throws ReflectiveOperationException {
        return (boolean) call(testContext, "hasApplicationContext");
    }

    private Object application() throws ReflectiveOperationException {
        return call(testContext, "getApplicationContext");
    }

    private Class<?> type(String name) throws ClassNotFoundException {
        return loader.loadClass("org.springframework." + name);
    }

    private static Object call(Object target, String method) throws ReflectiveOperationException {
        return target.getClass().getMethod(method).invoke(target);
    }
}

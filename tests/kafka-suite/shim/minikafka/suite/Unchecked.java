package minikafka.suite;

import java.util.concurrent.Callable;

/** Kafka's server classes declare no checked exceptions, so their replacements cannot either. */
public final class Unchecked {
    private Unchecked() {}

    public static <T> T get(Callable<T> action) {
        try {
            return action.call();
        } catch (RuntimeException error) {
            throw error;
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }
}

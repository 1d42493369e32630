package minikafka.suite;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;

/** Implements a part of one of Kafka's internal classes. A call of any other method fails, and names that method. */
public final class Partial {
    private Partial() {}

    /** An instance of `type` that forwards to the public methods of `methods` with the same name and parameters. */
    public static <T> T of(Class<T> type, Object methods) {
        // The inline maker is slow to start.
        String maker = Modifier.isFinal(type.getModifiers()) ? MockMakers.INLINE : MockMakers.SUBCLASS;
        var settings = Mockito.withSettings().mockMaker(maker).stubOnly();
        return Mockito.mock(type, settings.defaultAnswer(call -> forward(type, call, methods)));
    }

    private static Object forward(Class<?> type, InvocationOnMock call, Object methods) throws Throwable {
        String name = call.getMethod().getName();
        try {
            Method method = methods.getClass().getMethod(name, call.getMethod().getParameterTypes());
            method.setAccessible(true);
            return method.invoke(methods, call.getRawArguments());
        } catch (NoSuchMethodException missing) {
            throw new NoSuchMethodError(type.getName() + "." + name);
        } catch (InvocationTargetException failed) {
            throw failed.getCause();
        }
    }
}

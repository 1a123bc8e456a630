package ottla.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.reflect.Field;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.asm.ClassWriter;
import org.springframework.asm.Opcodes;
import org.springframework.util.ClassUtils;

/** Until Spring Boot 3.1, {@code EmbeddedKafkaBroker} is a class, which {@link OttlaKafkaBroker} cannot implement. */
class OldSpringKafkaTest {
    @Test
    void countsAsAbsent() throws Exception {
        URL[] path = Stream.of(AnnotatedBroker.class, ClassUtils.class).map(type -> type.getProtectionDomain().getCodeSource().getLocation()).toArray(URL[]::new);
        try (var loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader()) {
            {
                ClassWriter writer = new ClassWriter(0);
                writer.visit(Opcodes.V17, Opcodes.ACC_PUBLIC, "org/springframework/kafka/test/EmbeddedKafkaBroker", null, "java/lang/Object", null);
                byte[] bytes = writer.toByteArray();
                defineClass(null, bytes, 0, bytes.length);
            }
        }) {
            Field field = loader.loadClass(AnnotatedBroker.class.getName()).getDeclaredField("HAS_SPRING_KAFKA_TEST");
            field.setAccessible(true);
            assertEquals(false, field.get(null));
        }
    }
}

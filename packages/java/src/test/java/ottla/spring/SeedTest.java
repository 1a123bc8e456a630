package ottla.spring;

import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
class SeedTest {
    @EmbeddedOttla(seed = "${folder}")
    private static final class Annotated {}

    @Test
    void aSeedIsThereAfterTheStartAndAfterAReset(@TempDir Path folder) throws Exception {
        Files.createDirectory(folder.resolve("records"));
        Files.writeString(folder.resolve("topics.txt"), "orders:3\n");
        Files.writeString(folder.resolve("records/orders.jsonl"), "{\"key\":\"a\",\"value\":\"b\"}\n".repeat(2));
        startAndReset(folder.toString());
        ClassLoader usual = Thread.currentThread().getContextClassLoader();
        try (var loader = new URLClassLoader(new URL[] {folder.getParent().toUri().toURL()}, usual)) {
            Thread.currentThread().setContextClassLoader(loader);
            startAndReset("classpath:" + folder.getFileName());
        } finally {
            Thread.currentThread().setContextClassLoader(usual);
        }
    }

    private static void startAndReset(String seed) throws Exception {
        var annotation = Annotated.class.getAnnotation(EmbeddedOttla.class);
        try (var broker = AnnotatedBroker.start(annotation, text -> text.replace("${folder}", seed)).broker()) {
            broker.awaitRecords("orders", 2);
            broker.reset();
            broker.awaitRecords("orders", 2);
        }
    }
}

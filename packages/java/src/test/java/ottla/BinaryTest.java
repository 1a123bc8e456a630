package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class BinaryTest {
    private static final String CONTENT = "program".repeat(10_000);

    @TempDir Path cache;
    Path source;
    Binary binary;

    @BeforeEach
    void createBinary() throws IOException {
        source = Files.writeString(cache.resolve("source"), CONTENT);
        binary = new Binary(source.toUri().toURL(), "abc", CONTENT.length());
    }

    @Test
    void onlyAnArtifactThatExistsIsRecommended() {
        assertTrue(Binary.whyMissing("darwin-aarch64", false).orElseThrow().contains("ottla-binary-darwin-aarch64"));
        assertTrue(Binary.whyMissing("linux-s390x", false).orElseThrow().startsWith("Ottla has no binary for linux-s390x."));
        assertTrue(Binary.whyMissing("linux-s390x", true).isEmpty());
        assertTrue(Binary.whyMissing("windows-x86_64", true).isEmpty());
    }

    @Test
    void isExtractedOnce() throws IOException {
        Path file = binary.extract(cache);
        assertTrue(Files.isExecutable(file));
        Files.delete(source);
        assertEquals(file, binary.extract(cache));
    }

    @Test
    void aTruncatedCopyIsReplaced() throws IOException {
        Files.writeString(binary.extract(cache), "pro");
        assertEquals(CONTENT, Files.readString(binary.extract(cache)));
    }

    @Test
    void concurrentCallsGetAWholeFile() throws Exception {
        Callable<String> read = () -> Files.readString(binary.extract(cache));
        try (var threads = Executors.newCachedThreadPool()) {
            for (var content : threads.invokeAll(Collections.nCopies(8, read))) {
                assertEquals(CONTENT, content.get());
            }
        }
        assertEquals(1, cache.resolve("ottla").toFile().list().length);
    }

    @Test
    void theCopyOfAFasterJvmCanBeInUse() throws IOException {
        try (var inUse = new FileInputStream(binary.extract(cache).toFile())) {
            Windows.publish(source, binary.extract(cache));
            assertTrue(Files.exists(source));
            assertEquals(CONTENT.length(), inUse.available());
        }
    }

    @Test
    void anUnusableCacheIsAvoided() throws IOException {
        List<Path> unusableCaches = new ArrayList<>(List.of(source, Path.of("relative")));
        if (!Windows.IS_CURRENT) {
            Files.setPosixFilePermissions(binary.extract(cache).getParent(), PosixFilePermissions.fromString("rwxrwxrwx"));
            unusableCaches.add(cache);
        }
        for (Path unusable : unusableCaches) {
            Path file = binary.extract(unusable);
            assertFalse(file.startsWith(unusable));
            assertEquals(CONTENT, Files.readString(file));
        }
    }
}

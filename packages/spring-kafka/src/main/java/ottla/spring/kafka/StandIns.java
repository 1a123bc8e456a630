package ottla.spring.kafka;

import java.io.IOException;
import java.io.InputStream;
import java.lang.invoke.MethodHandles;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.ClassWriter;
import org.springframework.asm.FieldVisitor;
import org.springframework.asm.Label;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.Type;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import ottla.OttlaBroker;

/**
 * Defines Spring's two broker classes before the class loader reads them from Spring's jar, so the order of the class path does not matter.
 *
 * <p>A stand-in has the name and the public methods of Spring's class, against which tests are compiled, and extends a class of this package.
 * Each method calls the one that it inherits, or else says that Ottla lacks it. Nothing is left that needs Kafka's server or Scala.
 *
 * <p>Where Ottla has no clusters and Kafka's server is present, a stand-in also keeps Spring's code, and runs it if it has several brokers.
 */
final class StandIns {
    /** The brokers that run and are no beans. Here, because this class loads without JUnit and without spring-kafka-test. */
    static final Set<OttlaBroker> WITHOUT_CONTEXT = new CopyOnWriteArraySet<>();
    /** Those that the test on this thread has closed, as in {@code finally} or {@code @AfterEach}. Null outside a test. */
    static final ThreadLocal<List<OttlaBroker>> CLOSED_IN_TEST = new ThreadLocal<>();

    private static final String PACKAGE = "org/springframework/kafka/test/";
    private static final ClassLoader LOADER = StandIns.class.getClassLoader();
    private static boolean hasChosen;
    /** Null if Ottla is to run. */
    private static String reasonForKafka;

    private StandIns() {}

    static synchronized void define() {
        // A parent project can give this dependency to modules without Kafka.
        if (hasChosen || !hasClass(PACKAGE + "EmbeddedKafkaBroker")) {
            return;
        }
        reasonForKafka = BrokerChoice.reasonForKafka().orElse(null);
        if (reasonForKafka != null && hasKafkasServer()) {
            System.getLogger("ottla").log(System.Logger.Level.WARNING, "The embedded Kafka is not replaced: " + reasonForKafka);
        } else {
            // Also if neither broker can run: then only the tests that need one fail, and with the reason in place of a missing class.
            if (!EmbeddedKafkaBroker.class.isInterface()) {
                throw new IllegalStateException("ottla-spring-kafka needs spring-kafka-test 3.1 or newer, as in Spring Boot 3.2.");
            }
            define("EmbeddedKafkaKraftBroker", KraftBroker.class);
            define("EmbeddedKafkaZKBroker", ZooKeeperBroker.class);
        }
        hasChosen = true;
    }

    static synchronized boolean isKafkaChosen() {
        return reasonForKafka != null;
    }

    /** Empty if Ottla is to run so many brokers. */
    static synchronized Optional<String> reasonForKafka(int count) {
        Optional<String> ofJvm = Optional.ofNullable(reasonForKafka);
        return count > 1 ? ofJvm.or(OttlaBroker::whyClusterUnavailable) : ofJvm;
    }

    static boolean hasKafkasServer() {
        return hasClass("kafka/server/BrokerServer");
    }

    static boolean hasClass(String internalName) {
        return LOADER.getResource(internalName + ".class") != null;
    }

    private static void define(String name, Class<?> parent) {
        try (InputStream original = LOADER.getResourceAsStream(PACKAGE + name + ".class")) {
            // Since version 4, there is no class for ZooKeeper.
            if (original != null) {
                ClassWriter writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
                boolean keepsKafka = OttlaBroker.whyClusterUnavailable().isPresent() && hasKafkasServer();
                int skipped = keepsKafka ? 0 : ClassReader.SKIP_CODE | ClassReader.SKIP_DEBUG;
                new ClassReader(original).accept(new Rewriter(writer, parent, keepsKafka), skipped);
                MethodHandles.privateLookupIn(EmbeddedKafkaBroker.class, MethodHandles.lookup()).defineClass(writer.toByteArray());
            }
        } catch (IOException | IllegalAccessException | LinkageError error) {
            throw new IllegalStateException("Ottla cannot replace Spring's " + name + ". If it was loaded too early, run the tests on the JUnit"
                    + " Platform, for JUnit 4 with junit-vintage-engine.", error);
        }
    }

    private static final class Rewriter extends ClassVisitor {
        private final Class<?> parent;
        private final boolean keepsKafka;

        Rewriter(ClassWriter writer, Class<?> parent, boolean keepsKafka) {
            super(Opcodes.ASM9, writer);
            this.parent = parent;
            this.keepsKafka = keepsKafka;
        }

        @Override
        public void visit(int version, int access, String name, String signature, String superName, String[] interfaces) {
            super.visit(version, access, name, null, Type.getInternalName(parent), interfaces);
        }

        /** Without Kafka, only constants remain. */
        @Override
        public FieldVisitor visitField(int access, String name, String descriptor, String signature, Object value) {
            return value == null && !keepsKafka ? null : super.visitField(access, name, descriptor, signature, value);
        }

        @Override
        public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] exceptions) {
            if (keepsKafka) {
                return withChoice(super.visitMethod(access, name, descriptor, signature, exceptions), access, name, descriptor);
            }
            // Reflection on a bean fails if one of its methods has a type that is missing.
            if ((access & Opcodes.ACC_PUBLIC) == 0 || !isPresent(Type.getReturnType(descriptor))) {
                return null;
            }
            MethodVisitor code = super.visitMethod(access, name, descriptor, null, exceptions);
            callOttla(code, name, descriptor);
            code.visitMaxs(0, 0);
            return null;
        }

        /** Puts {@code if (!needsKafka()) return super.method(arguments);} before Spring's code. */
        private MethodVisitor withChoice(MethodVisitor code, int access, String name, String descriptor) {
            if (name.equals("<init>")) {
                return withParentConstructor(code, descriptor);
            }
            if (!Modifier.isPublic(access) || Modifier.isStatic(access)) {
                return code;
            }
            return new MethodVisitor(Opcodes.ASM9, code) {
                @Override
                public void visitCode() {
                    Label springsCode = new Label();
                    code.visitCode();
                    code.visitVarInsn(Opcodes.ALOAD, 0);
                    code.visitMethodInsn(Opcodes.INVOKESPECIAL, Type.getInternalName(parent), "needsKafka", "()Z", false);
                    code.visitJumpInsn(Opcodes.IFNE, springsCode);
                    callOttla(code, name, descriptor);
                    code.visitLabel(springsCode);
                    code.visitFrame(Opcodes.F_SAME, 0, null, 0, null);
                    // Spring's code can begin with a frame too, and each needs its own instruction.
                    code.visitInsn(Opcodes.NOP);
                }
            };
        }

        /** Turns {@code super()} into {@code super(arguments)}. The rest of Spring's constructor only sets fields. */
        private MethodVisitor withParentConstructor(MethodVisitor code, String descriptor) {
            return new MethodVisitor(Opcodes.ASM9, code) {
                /** A later call of Object's constructor is a {@code new Object()}. */
                private boolean isFirstCall = true;

                @Override
                public void visitMethodInsn(int opcode, String owner, String name, String called, boolean isInterface) {
                    if (isFirstCall && owner.equals("java/lang/Object")) {
                        passArguments(code, name, descriptor);
                    } else {
                        code.visitMethodInsn(opcode, owner, name, called, isInterface);
                    }
                    isFirstCall = false;
                }
            };
        }

        private void callOttla(MethodVisitor code, String name, String descriptor) {
            String inherited = name.equals("<init>") ? descriptor : inheritedDescriptor(name, descriptor);
            if (inherited == null) {
                refuse(code, name + "() does not work on Ottla, which runs in its own process, without Kafka's server objects and without ZooKeeper.");
            } else {
                callParent(code, name, inherited, Type.getReturnType(descriptor));
            }
        }

        /** The result can have a wider type than in Spring's class. */
        private String inheritedDescriptor(String name, String descriptor) {
            return Arrays.stream(parent.getMethods()).filter(method -> method.getName().equals(name) && !Modifier.isAbstract(method.getModifiers()))
                    .filter(method -> Arrays.equals(Type.getArgumentTypes(method), Type.getArgumentTypes(descriptor)))
                    .map(Type::getMethodDescriptor).findFirst().orElse(null);
        }

        private void callParent(MethodVisitor code, String name, String descriptor, Type result) {
            code.visitVarInsn(Opcodes.ALOAD, 0);
            passArguments(code, name, descriptor);
            if (result.getSort() == Type.OBJECT) {
                code.visitTypeInsn(Opcodes.CHECKCAST, result.getInternalName());
            }
            code.visitInsn(result.getOpcode(Opcodes.IRETURN));
        }

        /** Calls the parent's method, with {@code this} on the stack already. */
        private void passArguments(MethodVisitor code, String name, String descriptor) {
            int slot = 1;
            for (Type parameter : Type.getArgumentTypes(descriptor)) {
                code.visitVarInsn(parameter.getOpcode(Opcodes.ILOAD), slot);
                slot += parameter.getSize();
            }
            code.visitMethodInsn(Opcodes.INVOKESPECIAL, Type.getInternalName(parent), name, descriptor, false);
        }

        private static void refuse(MethodVisitor code, String message) {
            String exception = Type.getInternalName(UnsupportedOperationException.class);
            code.visitTypeInsn(Opcodes.NEW, exception);
            code.visitInsn(Opcodes.DUP);
            code.visitLdcInsn(message);
            code.visitMethodInsn(Opcodes.INVOKESPECIAL, exception, "<init>", "(Ljava/lang/String;)V", false);
            code.visitInsn(Opcodes.ATHROW);
        }

        /** Looks for the file, because to load a class of Spring's would be to load it too early. */
        private static boolean isPresent(Type type) {
            return type.getSort() != Type.OBJECT || hasClass(type.getInternalName());
        }
    }
}

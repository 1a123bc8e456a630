import java.io.FileReader;
import java.lang.reflect.Field;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.tools.TransactionalMessageCopier;

/**
 * Runs Kafka's TransactionalMessageCopier, which has no option for client properties, with other defaults for its producer and consumer.
 * The first argument is a file with the properties; the others are the copier's.
 */
public class SecuredCopier {
    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        try (FileReader file = new FileReader(arguments[0])) {
            properties.load(file);
        }
        Field defaultValue = ConfigDef.ConfigKey.class.getField("defaultValue");
        defaultValue.setAccessible(true);
        // configDef() returns a copy, which shares its keys with the original.
        for (ConfigDef definition : List.of(ProducerConfig.configDef(), ConsumerConfig.configDef())) {
            for (String name : properties.stringPropertyNames()) {
                ConfigDef.ConfigKey key = definition.configKeys().get(name);
                defaultValue.set(key, ConfigDef.parseType(name, properties.getProperty(name), key.type));
            }
        }
        TransactionalMessageCopier.main(List.of(arguments).subList(1, arguments.length).toArray(String[]::new));
    }
}

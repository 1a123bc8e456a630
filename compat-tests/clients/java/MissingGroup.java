import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;

/** Prints the state of a group that does not exist, which applications for Kafka 3 expect to be Dead. */
public class MissingGroup {
    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", arguments[0]))) {
            System.out.println(admin.describeConsumerGroups(List.of("missing")).all().get().get("missing").groupState());
        }
    }
}

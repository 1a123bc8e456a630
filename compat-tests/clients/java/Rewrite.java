import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import org.apache.avro.Conversions;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

/**
 * For clients/readable_records.py: reads records into objects, and writes those with the calls that Confluent's serializers make, which
 * are not on Maven Central. A line has a format, a schema, and a record in base64.
 */
public class Rewrite {
    private static final ObjectMapper JACKSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] parts = line.split("\t", -1);
            byte[] record = Base64.getDecoder().decode(parts[2]);
            System.out.println(Base64.getEncoder().encodeToString(switch (parts[0]) {
                case "avro" -> avro(new Schema.Parser().parse(parts[1]).getTypes().get(1), record);
                case "protobuf" -> protobuf(FileDescriptorSet.parseFrom(Base64.getDecoder().decode(parts[1])), record);
                default -> JACKSON.writeValueAsBytes(JACKSON.readValue(record, Object.class));
            }));
        }
    }

    static byte[] avro(Schema schema, byte[] record) throws Exception {
        var data = new GenericData();
        data.addLogicalTypeConversion(new Conversions.DecimalConversion());
        Object order = new GenericDatumReader<>(schema, schema, data).read(null, DecoderFactory.get().binaryDecoder(record, null));
        var bytes = new ByteArrayOutputStream();
        new GenericDatumWriter<>(schema, data).write(order, EncoderFactory.get().directBinaryEncoder(bytes, null));
        return bytes.toByteArray();
    }

    static byte[] protobuf(FileDescriptorSet set, byte[] record) throws Exception {
        List<FileDescriptor> files = new ArrayList<>();
        for (var file : set.getFileList()) {
            files.add(FileDescriptor.buildFrom(file, files.toArray(FileDescriptor[]::new)));
        }
        return DynamicMessage.parseFrom(files.getLast().findMessageTypeByName("Order"), record).toByteArray();
    }
}

import java.io.File;
import java.io.FileOutputStream;
import org.apache.avro.file.CodecFactory;
import org.apache.avro.file.DataFileReader;
import org.apache.avro.file.DataFileWriter;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;

/** Writes the records of a container again with Avro's Java library: as its JSON encoding, and as a container. */
public class AvroFiles {
    public static void main(String[] arguments) throws Exception {
        try (var reader = new DataFileReader<>(new File(arguments[0]), new GenericDatumReader<>());
             var json = new FileOutputStream(arguments[1]);
             var container = new DataFileWriter<>(new GenericDatumWriter<>())) {
            container.setCodec(CodecFactory.deflateCodec(6)).create(reader.getSchema(), new File(arguments[2]));
            var encoder = EncoderFactory.get().jsonEncoder(reader.getSchema(), json);
            var writer = new GenericDatumWriter<>(reader.getSchema());
            for (Object record : reader) {
                writer.write(record, encoder);
                container.append(record);
            }
            encoder.flush();
        }
    }
}

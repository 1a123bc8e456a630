import type { WaitOptions } from "./journal";

/** A record must pass all of these filters, which are those of `ottla consume`. */
export interface RecordOptions extends WaitOptions {
  /** The whole key. */
  key?: string;
  /** A header, as in "trace", "source=shop" or "retry>3". */
  header?: string;
  /** A condition for the JSON value, as in "city=Oslo and total>100". */
  where?: string;
  /** A text in the key, the value or a header, in any case. */
  search?: string;
  partition?: number;
  /** Waits until at least so many records match. */
  count?: number;
  /** Leaves out the records from before this test. It needs the set-up for reports. */
  inThisTest?: boolean;
  /** Leaves out the records from before this `mark`. */
  after?: string;
}

/** A record of a topic. `key` and `value` are text, which is JSON if they have a schema. */
export interface TopicRecord<Bytes = Uint8Array> {
  partition: number;
  offset: number;
  timestampMs: number;
  key: string | null;
  value: string | null;
  headers: { key: string; value: string | null }[];
  /** The key as it is stored. */
  keyBytes: Bytes | null;
  /** The value as it is stored. */
  valueBytes: Bytes | null;
  /** Why the registry could not decode a key or value that names a schema. */
  decodeError: string | null;
}

/** The broker sends bytes in base64. */
export function withBytes(record: TopicRecord<string>): TopicRecord {
  const bytes = (text: string | null): Uint8Array | null => (text === null ? null : Buffer.from(text, "base64"));
  return { ...record, keyBytes: bytes(record.keyBytes), valueBytes: bytes(record.valueBytes) };
}

// The types that the comments of the modules name. Those of responses follow the Rust files above this directory.

type Content = Node | string | number | boolean | null | undefined | Content[];
type Attributes = Record<string, string | number | boolean | ((event: Event & { target: HTMLInputElement & HTMLFormElement }) => unknown)>;
type Values = Record<string, string>;
type Query = Record<string, string | number | boolean>;
type Page = (path: string[], query: Values) => Promise<Content[]>;
type Column<Row> = [title: Content, field: string | null, kind?: string, content?: (row: Row) => Content];
type FieldOptions = Partial<Record<'type' | 'value' | 'placeholder' | 'list' | 'pattern' | 'autocomplete' | 'min' | 'max' | 'step' | 'rows' | 'required' | 'autofocus' | 'onchange' | 'oninput' | 'accept' | 'multiple' | 'readonly' | 'data-sent-as', Attributes[string]>>
  & { when?: (values: Values) => unknown; wide?: boolean };
type Task = { signal: AbortSignal; progress: (text: string, done: number, total: number) => void };
type Dialog = {
  fields?: Content[]; preview?: (values: Values, shown: Values, task: Task) => Content | Promise<Content>; confirm: string; isDestructive?: boolean;
  isImmediate?: boolean; writesRecords?: boolean;
  send: (values: Values, shown: Values, task: Task) => void | Promise<string>;
};
type PlanDialog = Pick<Dialog, 'fields' | 'confirm' | 'isDestructive'> & { request: (values: Values) => Query; note?: string; done: (values: Values) => string };

interface Node { isKept?: boolean }
// Browsers have a method `when` on each element.
interface HTMLLabelElement { isShown?: FieldOptions['when'] }
interface Error { status?: number }

type Overview = {
  clusterId: string; version: string; nodeId: number; state: string; controllerId: number; topics: number; partitions: number; offline: number;
  underReplicated: number; hasOfflineGroups: boolean; counters: { connections: number }; user: string; writable: boolean; faults: boolean; schemas: boolean; authorizer: boolean;
  schemasTopic: string; scramMechanisms: string[]; brokers: { id: number; listeners: string[]; rack: string; fenced: boolean; leads: number }[];
};
type Flow = { measure: string; topic: string; name: string; value: number; is_bound: boolean; gone: number };
type Edge = { id: string; topic: string; name: string; reads: boolean; rate: number; lag: number; isBound?: boolean; gone?: number };
type Hint = { kind: string; client_id: string; text: string; topic: string; group: string; time_ms: number; count: number; is_refusal: boolean; is_past: boolean };
type Minutes = {
  series: Record<string, number[]>; step: number; missing: number[]; recent: number[]; flows: Flow[]; omitted_flows: number; notices: [number, string][]; hints: Hint[];
  is_lag_bound: boolean;
};
type Setting = { name: string; value: string; secret: boolean; origin: string; description: string; own: boolean; editable: boolean };
type TopicRow = { name: string; records: number; size: number; offline: number; underReplicated: number; unknownRecords: number; unknownSizes: number };
type Partition = {
  index: number; leader: number; replicas: number[]; isr: number[]; start: number; end: number; size: number;
  tiers?: { error: string; first_local: number; last_remote: number; remote_size: number };
};
type Lag = { lag: number; unknown: number; uncommitted: number; beyond: number; gone: number; topics: number };
type GroupRow = Lag & { name: string; state: string };
type Position = { topic: string; index: number; committed: number; end: number; lag: number; gone: number; unknown: boolean; uncommitted: number; member: string; readers: number };
type Group = {
  type: string; state: string; assignor: string; coordinator: number; epochs: number[]; partitions: Position[];
  members: { id: string; instance: string; client: string; host: string; process: string; classic: boolean; assignment: string[]; target: string[] }[];
};
type FieldSchema = { id: string; file?: 'plain' | 'framed'; format: string; message: string; version: [string, number]; json: Field; error: string; outage: boolean };
type Field = { size: number; base64: string; schema?: FieldSchema; decoded?: [string, Field] };
type Origin = { topic: string; partition: number | null; count?: number };
type TopicRecord = {
  partition: number; offset: number; time: number; key: Field; value: Field; headers: [Field, Field][]; header_count: number; columns: Field[];
  error: string; transaction: string; transaction_start?: number; origins?: Origin[];
};
type Step = { count: number; uncommitted: number; start: number; next: number; undecoded: string; failed?: number[]; may_be_stored?: boolean; reason?: string };
type CopyStep = { count: number; outage: string | null; committed: OffsetRange[]; rest: OffsetRange[]; choices: string[]; doubts: string[]; refused: [number, number][]; may_be_stored: boolean; reason?: string };
type OffsetRange = { partition: number; start: number; end: number; since?: number };
type Matches = { ranges: OffsetRange[]; total: number; uncommitted: number; origins: Origin[]; undecoded?: string; condition?: string };
type Uploaded = { format: string; outage: string | null; state: string; read: number; first: string; doubts: string[]; choices: string[]; survey: string; stopped: string; partition: number | null };
type SchemaFiles = { files: { name: string; base64: string }[]; message?: string };
type TopicState = { id: string; partitions: Partition[]; internal: boolean };
type RecordRow = { record: TopicRecord; node: HTMLElement; isOpen: boolean; isWhole: boolean; failure?: string; askedAt?: number };
type Version = { id: number; guid: string; version: number; schemaType: string; schema: string; references?: { name: string; subject: string; version: number }[] };
type SubjectRow = { name: string; problem: string; format: string; id: number };

type Responses = {
  overview: Overview;
  history: Minutes;
  topics: { topics: TopicRow[] };
  topic: { id: string; partition_count: number; partitions: Partition[]; settings: Setting[]; broker_defaults: [broker: number, key: string][]; internal: boolean };
  consumers: { groups: GroupRow[]; unsearched: number };
  group: Group;
  'reset-offsets': { partitions: { topic: string; index: number; old: number; new: number }[]; notes: string[] };
  record: TopicRecord;
  records: { records: TopicRecord[]; next: string; more: boolean; searched: number; left: number; offline: number[]; undecoded?: string; outage?: boolean; condition?: string; mismatch?: string; unseen?: { path: string; typo: string | null }[] };
  count: Step & { origins: Origin[]; condition?: string };
  export: Step & { text: string };
  sample: { sample: string };
  'schema-types': { types: string[] };
  subject: { versions: number[]; compatibility: string; compatibility_problem: string; shown: Version };
  broker: { settings: Setting[]; directories: { path: string; failed: boolean; replicas: number; size: number; free: number }[] };
  faults: {
    cluster: boolean; matching: number; kept: Record<string, number>;
    rules: (Values & { delay_ms: number; hits: number; times: number })[];
    requests: (Values & { time_ms: number; duration_ms: number; topics: string[] })[];
  };
};
type Get = <Name extends keyof Responses>(name: Name, query?: Query, signal?: AbortSignal) => Promise<Responses[Name]>;

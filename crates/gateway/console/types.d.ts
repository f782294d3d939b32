// The calls of the console, as `src/console.rs` serves them.

/** Bytes in Base64, as they travel. */
type Base64 = string;
/** Bytes in a string, one for each character; see `bytes.js`. */
type Bytes = string;

/** The size of a value, and some or all of its first bytes. */
interface Excerpt {
  size: number;
  bytes: Base64;
}

interface Session {
  /** `null` while authentication is disabled. */
  user: string | null;
  isRoot: boolean;
  isWritable: boolean;
  /** False at a replica without data, where `member` is the one that serves it. */
  hasData: boolean;
  member: string;
  version: string;
  neighbors: { name: string; origin: string }[];
}

interface Member {
  id: string;
  name: string;
  role: "leader" | "follower" | "learner" | "joining";
  state: "healthy" | "full" | "stuck" | "damaged" | "behind"
    | "responding" | "isolated" | "unstarted" | "silent" | "unknown";
  zone: string | null;
  /** The connections of remote clients. */
  clients: number | null;
  isAlive: boolean;
  silent: number | null;
  behind: number | null;
  applied: number | null;
  disk: number | null;
  memory: number | null;
  version: number;
  roundTrip: number | null;
  peerUrls: string[];
  origin: string | null;
}

type Alarm = "noSpace" | "corrupt";

interface Finding {
  isSevere: boolean;
  text: string;
  advice: string;
  lacksSpace: boolean;
  alarm: Alarm | null;
}

interface Cluster {
  /** How many more voters can fail; `null` without a quorum. */
  tolerance: number | null;
  verdict: Finding;
  isOfReplicas: boolean;
  hasData: boolean;
  /** What the leader's replica says. `clients` has the zones of some replicas without data. */
  replicas: { plans: string[]; clients: Record<string, string>; clientCount: number } | null;
  clusterId: string;
  memberId: string;
  term: number;
  revision: number;
  compacted: number;
  size: number;
  logSize: number;
  quota: number;
  memoryBudget: number;
  /** The name and the bytes of each part. */
  memoryParts: [string, number][];
  leases: number;
  watches: number;
  members: Member[];
  problems: Finding[];
}

type MemberChange =
  | { action: "add"; peerUrls: string[]; isLearner: boolean }
  | { action: "promote" | "remove" | "lead"; id: string };

type Repair =
  | { action: "revoke"; lease: string }
  | { action: "compact"; until: Point }
  | { action: "clear"; alarm: Alarm };

interface Sample {
  /** Seconds since the end of its interval. */
  age: number;
  writes: number;
  reads: number;
  failures: number;
  writeMedian: number | null;
  writeP99: number | null;
  readP99: number | null;
  fsyncMedian: number | null;
  fsyncP99: number | null;
  size: number | null;
}

interface Entry {
  key: Base64;
  isFolder: boolean;
  hasLease: boolean;
}

interface Stored {
  value: Excerpt;
  created: number;
  modified: number;
  version: number;
  lease: string | null;
  isCurrent: boolean;
}

type Kind = "created" | "updated" | "deleted";

interface WatchEvent {
  kind: Kind;
  key: Base64;
  revision: number;
  value: Excerpt;
}

interface Lease {
  id: string;
  remaining: number;
  granted: number;
  keyCount: number;
  keys: Base64[];
}

interface Queue {
  name: Base64;
  count: number;
  places: {
    key: Base64;
    value: Excerpt;
    lease: string | null;
    created: number;
    since: number | null;
  }[];
}

/** One key, or all keys with a prefix. */
interface Subject {
  key: Base64;
  isPrefix: boolean;
}

/** The values of a key at two points; `null` where it did not exist. */
interface Difference {
  kind: Kind;
  key: Base64;
  before: Excerpt | null;
  after: Excerpt | null;
}

/** A difference, and why an undo leaves its key alone. */
interface PlannedUndo extends Difference {
  isSkipped: boolean;
  isBookkeeping: boolean;
  hasLeaseEnded: boolean;
}

interface Change extends Difference {
  revision: number;
  /** Milliseconds since 1970. */
  time: number | null;
  user: string | null;
}

/** Where a page of the history begins: at a revision, without its first `skip` changes. */
interface Cursor {
  revision: number;
  skip: number;
}

/** A revision, or a time in milliseconds since 1970. */
type Point = number | { time: number };

interface RevisionFilter extends Subject {
  after?: Point | null;
  until?: Point | null;
  user?: string | null;
  hasDeletions?: boolean;
}

/** The counts of some changes, the bytes that they wrote, and the common start of their keys. */
interface Tally extends Record<Kind, number> {
  size: number;
  prefix: Base64;
}

/** One change of a revision, and the counts of all. */
interface Revision {
  change: Change;
  tally: Tally;
}

interface UndoPlan {
  /** What the call `undo` takes; `null` if no revision is selected. */
  target: object | null;
  revisions: number;
  put: number;
  deleted: number;
  /** The first and the last of the revisions. */
  range: number[] | null;
  skipped: number;
  skippedKeys: Base64[];
  conflictCount: number;
  /** The first of them. */
  conflicts: Base64[];
}

type RecipeKind = "jobs" | "schedules" | "shards";

interface JobQueue extends Record<"ready" | "claimed" | "delayed" | "blocked" | "dead", number> {
  name: string;
  deadJobs: { id: string; payload: Excerpt; attempts: number; reason: string }[];
  steps: { id: string; names: string[] }[];
}

interface Schedule {
  name: string;
  /** The time of the last completed tick, or else of the first use. */
  last: number | null;
  completed: number;
  isClaimed: boolean;
}

interface Assignment {
  name: string;
  count: number;
  owners: { name: Base64; lease: string | null; shards: number[] }[];
}

interface Delivery {
  name: string;
  prefix: Base64 | null;
  /** The lease of its consumer. */
  consumer: string | null;
  failed: number;
  lag?: { changes: number; isExact: boolean; oldest: number | null; revisions: number };
  /** Why it cannot go on. */
  fault?: string;
}

interface Usage extends Record<"keysMax" | "bytesMax" | "writesMax" | "watchesMax", number | null> {
  prefix: Base64;
  keys: number;
  bytes: number;
  oldBytes: number;
}

interface Role {
  name: string;
  /** `null` for all rights. */
  permissions: {
    reads: boolean;
    writes: boolean;
    scope: "all" | "key" | "prefix" | "from" | "range";
    key: Base64;
    end: Base64;
  }[] | null;
}

/** The request and the response of each call. */
interface Calls {
  session: [{}, Session | null];
  login: [{ user: string; password: string }, {}];
  logout: [{}, {}];
  cluster: [{}, Cluster];
  members: [MemberChange, {}];
  samples: [{}, Sample[]];
  children: [
    { prefix: Base64; separator: Base64; from: Base64 },
    { entries: Entry[]; next: Base64 | null; isCurrent: boolean },
  ];
  count: [{ prefix: Base64 }, number];
  get: [{ key: Base64; known?: number }, Stored | null];
  put: [
    { key: Base64; value: Base64; seen: number },
    { revision: number; keptExpiry: string | null },
  ];
  delete: [{ key: Base64; seen: number }, { revision: number }];
  watch: [
    { prefix: Base64; from: number; positions: number[] },
    { events: WatchEvent[]; skipped: number; next: number; positions: number[] },
  ];
  leases: [{ from: string | null }, { leases: Lease[]; count: number | null; next: string | null }];
  queues: [{ name: Base64 }, { queues: Queue[]; isComplete: boolean }];
  history: [
    Subject & { after: Point; from: Cursor | null },
    { changes: Change[]; next: Cursor | null; compacted: number },
  ];
  revisions: [RevisionFilter, { rows: Revision[]; next: number | null; compacted: number }];
  /** A range is a first and a last revision. */
  totals: [RevisionFilter, { count: number; range: number[] | null; tally: Tally }];
  diff: [
    Subject & { from: Point; to: Point | null; start?: Base64 | null; isWhole?: boolean },
    {
      differences: PlannedUndo[];
      from: number;
      to: number;
      next: Base64 | null;
      /** Of all pages; `null` with `start`. */
      tally: Tally | null;
    },
  ];
  plan: [RevisionFilter & { ranges?: number[][] }, UndoPlan];
  undo: [
    { target: object; conflicts: string | null; overwritten?: Base64[] },
    Record<"revision" | "changed" | "put" | "deleted" | "skipped", number>,
  ];
  repair: [Repair, { revision?: number }];
  search: [
    { kind: RecipeKind; prefix: Base64; from: Base64 },
    { names: string[]; next: Base64 | null },
  ];
  jobs: [{ names: string[] }, JobQueue[]];
  retry: [
    { name: string; id: string | null; after: string },
    { count: number; next: string | null },
  ];
  schedules: [{ names: string[] }, Schedule[]];
  shards: [{ names: string[] }, Assignment[]];
  deliveries: [{ prefix: Base64 }, { rows: Delivery[]; isComplete: boolean }];
  limits: [{ prefix: Base64 }, { rows: Usage[]; isComplete: boolean }];
  users: [
    { prefix: Base64 },
    { users: { name: string; roles: string[] }[]; roles: Role[]; isComplete: boolean },
  ];
}

/** What a page gets from `app.js`. */
interface Page {
  root: HTMLElement;
  /** The parameters in the address. */
  params: Record<string, Bytes | undefined>;
  session: Session;
  /** Aborted when the user leaves the page. */
  signal: AbortSignal;
  /** A page may set this to handle new parameters itself. It returns whether it has done so. */
  update?: (params: Page["params"]) => boolean;
}

interface HistoryView {
  subject: Subject;
  /** The parameters that name the subject. */
  params: Page["params"];
  page: Page;
}

type Child = Node | string | null | undefined | false;

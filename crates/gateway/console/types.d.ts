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
  member: string;
  version: string;
  neighbors: { name: string; origin: string }[];
}

interface Member {
  id: string;
  name: string;
  role: "leader" | "follower" | "learner" | "joining";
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

interface Cluster {
  clusterId: string;
  memberId: string;
  term: number;
  revision: number;
  compacted: number;
  size: number;
  logSize: number;
  quota: number;
  leases: number;
  watches: number;
  members: Member[];
  problems: { isSevere: boolean; text: string; advice: string }[];
}

type MemberChange =
  | { action: "add"; peerUrls: string[]; isLearner: boolean }
  | { action: "promote" | "remove" | "lead"; id: string };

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
  places: { key: Base64; value: Excerpt; lease: string | null; created: number }[];
}

/** One key, or all keys with a prefix. */
interface Subject {
  key: Base64;
  isPrefix: boolean;
}

/** The values of a key at two points; `null` where it did not exist. */
interface Difference {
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
  kind: Kind;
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
  put: [{ key: Base64; value: Base64; seen: number }, { revision: number }];
  delete: [{ key: Base64; seen: number }, { revision: number }];
  watch: [
    { prefix: Base64; from: number },
    { events: WatchEvent[]; skipped: number; next: number },
  ];
  leases: [{ from: string | null }, { leases: Lease[]; count: number; next: string | null }];
  queues: [{ name: Base64 }, { queues: Queue[]; isComplete: boolean }];
  history: [
    Subject & { from: Cursor | null },
    { changes: Change[]; next: Cursor | null; compacted: number },
  ];
  diff: [
    Subject & { from: number; to: number | null },
    { differences: PlannedUndo[]; to: number; isComplete: boolean },
  ];
  restore: [
    Subject & { at: number; seen: number },
    { revision: number; changed: number; skipped: number },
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

type Child = Node | string | null | undefined | false;

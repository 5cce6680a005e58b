/**
 * The engine: evaluates a run of a Raft cluster, and returns every step of it.
 *
 * A run is plain data: a seed, the servers, and the visitor's actions with their times. The
 * engine runs the algorithm of the product (`crates/raft`) in virtual time. The same run always
 * has the same steps, and a change at some time changes no step before it. So a link to a moment
 * is a run and a time, and going back needs no request.
 *
 * Times are in microseconds of virtual time since the beginning of the run. Fields that do not
 * apply are absent, never `null`.
 */

import { call } from "./transport.js";

/** Evaluates a run. Rejects with an {@link EngineError} if the run is not valid. */
export async function evaluate(run: Run): Promise<Moments> {
  return request<Moments>("evaluate", run);
}

/**
 * Searches the shortest run in which the algorithm with this mutation loses data (or returns an
 * outdated value, for mutations of reads). `null` if there is none within the bounds of the search.
 * Takes up to a few seconds.
 */
export async function explore(mutation: Mutation): Promise<Finding | null> {
  return request<Finding | null>("explore", { mutation });
}

/** The run with random actions of this seed, from 0 to 2^32 - 1. Tests use such runs, too. */
export async function draw(seed: number): Promise<Run> {
  return request<Run>("draw", { seed });
}

/** The rules of the paper, and the mutations. Never changes, so one call is enough. */
export async function catalog(): Promise<Catalog> {
  return request<Catalog>("catalog", {});
}

/**
 * A moment as a test: the content of a file for `crates/simulator/play/tests/moments/`, with the run, and the
 * state of all servers at this time.
 */
export async function asTest(run: Run, at: Time): Promise<string> {
  return request<string>("test", { run, at });
}

/** The command that replays a run and prints its steps. */
export function asCommand(run: Run): string {
  return `driftless sim --run ${encode(run)}`;
}

/** A run as text for links and for {@link asCommand}: only letters, digits, `-` and `_`. */
export function encode(run: Run): string {
  const bytes = new TextEncoder().encode(JSON.stringify(run));
  const text = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/**
 * The run that {@link encode} returned this text for. Throws an error if the text is not one.
 * `evaluate` checks the content.
 */
export function decode(text: string): Run {
  const bytes = atob(text.replaceAll("-", "+").replaceAll("_", "/"));
  return JSON.parse(new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0))));
}

/** The engine refused a request. The message names the reason in English. */
export class EngineError extends Error {}

async function request<T>(name: string, input: unknown): Promise<T> {
  const answer = JSON.parse(await call(name, JSON.stringify(input))) as { ok: T } | { error: string };
  if ("error" in answer) throw new EngineError(answer.error);
  return answer.ok;
}

// ---------------------------------------------------------------------------------------------
// A run

/** Microseconds, as a whole number. */
export type Time = number;
/** Servers are numbered from 1. */
export type ServerId = number;
export type Term = number;
export type Index = number;

export interface Run {
  /** Determines everything random: election timeouts and latencies. From 0 to 2^32 - 1. */
  seed: number;
  setup: Setup;
  /** In the order of their times. Actions with the same time happen in this order. */
  actions: Action[];
  /**
   * Evaluate the steps up to this time, at most 600 seconds. A later time adds steps, and changes
   * none.
   */
  until: Time;
}

export interface Setup {
  /** One to nine, from server 1 on. */
  servers: ServerSetup[];
  /** Election timeouts are random between these times. Default: 150 to 300 ms. */
  electionTimeout?: [Time, Time];
  /** The interval of heartbeats. Default: 50 ms. */
  heartbeat?: Time;
  /** Messages take a random time between these. Default: 5 to 15 ms. */
  latency?: [Time, Time];
  /** The duration of a disk write. Default: 2 ms. */
  diskWrite?: Time;
  /** Pre-vote (thesis §9.6). Default: off, as in the paper. */
  preVote?: boolean;
  /**
   * A leader without contact to a majority steps down, and a server that hears from a leader
   * refuses votes (thesis §6.2 and §4.2.3). Default: off, as in the paper.
   */
  checkQuorum?: boolean;
  /** Leases (thesis §6.4.1), which tolerate clocks that are off by this many percent. Default: off. */
  leaseDrift?: number;
  /** A server takes a snapshot after this many applied entries. Default: only on request. */
  snapshotEvery?: number;
  /**
   * Nothing happens by itself: no timer runs, messages and disk writes wait for an action. For runs
   * of the model checker. `{ do: "continue" }` ends it. Default: off.
   */
  manual?: boolean;
  /** Each server is a cluster of its own, so nothing keeps their copies equal. Default: off. */
  independent?: boolean;
}

export interface ServerSetup {
  /**
   * `witness`: votes, but stores no commands. `learner`: gets the log, but does not vote. `spare`:
   * is not a member until a membership change adds it. Default: `voter`.
   */
  role?: "voter" | "witness" | "learner" | "spare";
  /** Its election timeout, if it is not to be random. */
  electionTimeout?: Time;
  /** The speed of its clock: 1 is correct, 1.1 is 10 % fast. Default: 1. */
  clock?: number;
  /** What is on its disk at the beginning. Default: nothing. */
  disk?: DiskSetup;
}

export interface DiskSetup {
  term: Term;
  vote?: ServerId;
  /** From index 1 on. */
  log: { term: Term; key?: string; value?: string }[];
}

/** What the visitor does, and when. */
export type Action = { at: Time } & ActionKind;

export type ActionKind =
  /** The process ends. What is on its disk remains. `writes`: complete this many disk writes first. */
  | { do: "crash"; server: ServerId; writes?: number }
  | { do: "restart"; server: ServerId }
  /** The process stands still. Messages wait for it. */
  | { do: "suspend"; server: ServerId }
  | { do: "resume"; server: ServerId }
  /** Disk writes take this many times as long. 1 is normal. */
  | { do: "slowDisk"; server: ServerId; factor: number }
  /**
   * The server crashes, and its disk is replaced by an empty one. After a restart, it votes only when
   * a membership change has readmitted it.
   */
  | { do: "loseDisk"; server: ServerId }
  /** The speed of its clock: 1 is correct, 1.1 is 10 % fast. From 0.1 to 10. */
  | { do: "setClock"; server: ServerId; speed: number }
  /** Cuts links, each in one direction. Messages on their way over it are lost. */
  | { do: "cut"; links: Link[] }
  /** Repairs links; all links without `links`. */
  | { do: "heal"; links?: Link[] }
  /** Cuts the links between these groups, and repairs those within a group. */
  | { do: "partition"; groups: ServerId[][] }
  /** The message stops on its way, until it is released, delivered or dropped. */
  | { do: "hold"; message: MessageId }
  | { do: "release"; message: MessageId }
  /** The message arrives now, before those that were sent earlier. */
  | { do: "deliver"; message: MessageId }
  | { do: "drop"; message: MessageId }
  /** A copy of the message is on its way, too. */
  | { do: "duplicate"; message: MessageId }
  /**
   * The client sends a command. Without `server`, it sends it to the leader that it knows, or tries
   * one server after the other.
   */
  | { do: "write"; key: string; value: string; server?: ServerId }
  /** Adds 1 to a number. Unlike a write, this has another result if it is done twice. */
  | { do: "increment"; key: string; server?: ServerId }
  /** `stale`: the server answers from its own state, without asking the others. */
  | { do: "read"; key: string; server?: ServerId; stale?: boolean }
  /** The next reply to this request is lost. */
  | { do: "loseReply"; request: RequestId }
  /**
   * The client sends the request again. With `forgetful`, it does not say that it is a repetition, so
   * the servers take it for a new one.
   */
  | { do: "retry"; request: RequestId; server?: ServerId; forgetful?: boolean }
  /** The server starts an election now. */
  | { do: "campaign"; server: ServerId }
  /** The running election timeout of this server ends after this time from now. */
  | { do: "setTimeout"; server: ServerId; after: Time }
  /** Asks the leader (or `server`) to change the membership. Several changes are made as one. */
  | { do: "changeMembership"; changes: MembershipChange[]; server?: ServerId }
  /** Asks the leader to transfer its leadership. */
  | { do: "transfer"; to: ServerId }
  | { do: "takeSnapshot"; server: ServerId }
  /** Breaks a rule of the algorithm from now on. */
  | { do: "breakRule"; mutation: Mutation }
  /** The algorithm keeps all rules again. */
  | { do: "restoreRules" }
  /** The oldest disk write of this server is complete now. */
  | { do: "completeWrite"; server: ServerId }
  /** The leader sends a heartbeat now. */
  | { do: "heartbeat"; server: ServerId }
  /** Ends `manual`: from now on, timers, messages and disks work by themselves. */
  | { do: "continue" };

/** From a server to another. */
export type Link = [from: ServerId, to: ServerId];

export type MembershipChange =
  | { change: "addVoter"; server: ServerId }
  | { change: "addLearner"; server: ServerId }
  | { change: "addWitness"; server: ServerId }
  | { change: "promote"; server: ServerId }
  | { change: "demote"; server: ServerId }
  | { change: "remove"; server: ServerId }
  /** Accepts a server that lost its disk, as a learner. It can be promoted when it has caught up. */
  | { change: "readmit"; server: ServerId };

// ---------------------------------------------------------------------------------------------
// The steps of a run. `moments.ts` has functions for them.

export interface Moments {
  /** The state before the first step. */
  start: State;
  /** In the order of their times. */
  steps: Step[];
}

export interface Step {
  at: Time;
  /** Where it happened. Absent if it concerns the client or the network. */
  server?: ServerId;
  /** What happened, with the numbers that explain it. */
  event: Event;
  /** The rule behind it, for {@link Catalog.rules}. */
  rule?: RuleId;
  /** The step that caused it: always an earlier one. */
  cause?: number;
  /** How the state changes, as a JSON merge patch (RFC 7396). `stateAfter` applies it. */
  patch?: object;
}

export type Event = ActionEvent | DriverEvent | Decision;

/** The visitor acted. */
export interface ActionEvent {
  type: "action";
  /** Its place in {@link Run.actions}. */
  action: number;
  /** The request that a `write`, `increment` or `read` made. */
  request?: RequestId;
  /** Why it had no effect. */
  refused?:
    | "noSuchServer"
    | "notRunning"
    | "alreadyRunning"
    | "noSuchMessage"
    | "noSuchRequest"
    | "noLeader"
    | "cannotLead"
    | "nothingToDo";
}

/** Messages, disks, clients and timers: what happens around the algorithm. */
export type DriverEvent =
  | { type: "sent"; message: MessageId }
  | { type: "delivered"; message: MessageId }
  /**
   * `cut`: the link is cut. `down`: the receiver is not running. `dropped`: the visitor dropped it, or
   * the sender cancelled it.
   * `unknownDisk`: sender or receiver lost its disk and is not readmitted. `disconnected`: the connection
   * broke.
   */
  | {
      type: "lost";
      message: MessageId;
      reason: "cut" | "down" | "dropped" | "unknownDisk" | "disconnected";
    }
  /** The election timeout of a server has passed without a message from the leader. */
  | { type: "timeout" }
  /** A heartbeat is due. */
  | { type: "heartbeat" }
  /** A disk write began. `entries` are appended, after those from `truncateFrom` on are deleted. */
  | {
      type: "writing";
      write: number;
      term: Term;
      vote?: ServerId;
      truncateFrom?: Index;
      entries?: { first: Index; last: Index };
      snapshot?: Position;
    }
  /** A disk write is complete. What depends on it may be sent now. */
  | { type: "durable"; write: number }
  /** The state machine applied these entries. */
  | { type: "applied"; first: Index; last: Index }
  /** A snapshot up to this entry is on disk, and the log no longer contains the entries up to it. */
  | { type: "compacted"; last: Position }
  /** The snapshot that arrived is loaded into the state machine. */
  | { type: "restored"; last: Position }
  /** The client received the reply. */
  | { type: "answered"; request: RequestId; result: Result }
  /** The server is not the leader. The client tries the next one. */
  | { type: "redirected"; request: RequestId; leader?: ServerId }
  /** The server found that its own state is impossible, and ended itself. */
  | { type: "stopped"; reason: string }
  /** A safety property does not hold any more. Reported once for each property. */
  | { type: "broken"; breach: Breach }
  /** Only in recordings: a fault, the end of one, or a new phase of the simulation, in English. */
  | { type: "simulated"; kind: "fault" | "repair" | "phase"; text: string }
  /** Only in recordings: a client sent this request, or the server answered it. */
  | { type: "asked" | "replied"; request: RequestId };

/** Decisions of the algorithm, each with its reason. */
export type Decision =
  | { type: "termAdopted"; from: Term; to: Term }
  | { type: "preVoteStarted"; term: Term; lastLog: Position }
  | { type: "preVoteGranted"; candidate: ServerId; term: Term }
  | { type: "preVoteRefused"; candidate: ServerId; reason: VoteRefusal }
  | { type: "electionStarted"; term: Term; lastLog: Position }
  | { type: "voteGranted"; candidate: ServerId; term: Term }
  | { type: "voteRefused"; candidate: ServerId; reason: VoteRefusal }
  /** `votes`: who voted for it. `voters`: how many could. */
  | { type: "elected"; term: Term; votes: ServerId[]; voters: number }
  | { type: "following"; leader: ServerId; term: Term }
  | { type: "leaderLost"; leader: ServerId }
  | { type: "quorumLost"; term: Term }
  | { type: "staleLeader"; from: ServerId; theirs: Term; mine: Term }
  | { type: "appendRejected"; leader: ServerId; prevLog: Position; hint: Position }
  | { type: "truncated"; from: Index; last: Position }
  | { type: "backTracked"; follower: ServerId; refused: Position; hint: Position }
  /**
   * Entries up to `through` are committed. On a leader, `storedBy` lists the servers that have stored
   * them, and `voters` is the number of voters. A follower learns it from the leader.
   */
  | { type: "committed"; through: Index; storedBy?: ServerId[]; voters?: number }
  | { type: "snapshotInstalled"; last: Position; retained: boolean }
  | { type: "snapshotCovered"; last: Position; commitIndex: Index }
  | { type: "membershipInForce"; at: Index; isJoint: boolean }
  | { type: "changeRefused"; reason: ChangeRefusal }
  | { type: "transferStarted"; to: ServerId }
  | { type: "transferRefused"; reason: TransferRefusal }
  | { type: "transferHandedOver"; to: ServerId }
  | { type: "transferFailed"; to: ServerId }
  | { type: "transferTaken"; from: ServerId }
  | { type: "resigned"; term: Term }
  | { type: "snapshotStalled"; follower: ServerId }
  | { type: "leaseDropped" }
  | { type: "leasePromiseRenewed" }
  | { type: "electionPostponed" }
  | { type: "leaderRemoved"; term: Term }
  | { type: "secondLeader"; term: Term; from: ServerId }
  /** Any other decision, in English. */
  | { type: "other"; text: string };

export type VoteRefusal =
  | { type: "staleTerm"; theirs: Term }
  | { type: "voteTaken"; by: ServerId }
  | { type: "logBehind"; mine: Position; theirs: Position }
  | { type: "diskReplaced" }
  | { type: "leasePromised"; to?: ServerId }
  | { type: "leaderHeard"; leader?: ServerId }
  | { type: "other"; text: string };

/** `server` is the one that the refusal is about, if there is one. */
export interface ChangeRefusal {
  type:
    | "notLeader"
    | "transferring"
    | "termNotCommitted"
    | "changeOpen"
    | "alreadyMember"
    | "notMember"
    | "notLearner"
    | "notVoter"
    | "notCaughtUp"
    | "noVoters"
    | "tooManyWitnesses"
    | "readmitAlone"
    | "noChange"
    | "quorumUnreachable"
    | "other";
  server?: ServerId;
}

export interface TransferRefusal {
  type: "notLeader" | "inProgress" | "cannotLead" | "unreachable" | "behind" | "other";
  server?: ServerId;
}

/** A safety property that does not hold, with the entries or servers that show it. */
export interface Breach {
  /** In recordings, also another property that the simulator checks. */
  property: Property | (string & {});
  servers: ServerId[];
  /** The entry that is lost or replaced. */
  entry?: Position;
  /** The entry in its place. */
  other?: Position;
  /** Only in recordings: the details in English. */
  text?: string;
}

/**
 * The safety properties of Figure 3 of the paper, and two that a client relies on. `readsAreFresh`: a read
 * returns the newest value that was acknowledged when it began. `noLostWrite`: an acknowledged write is
 * on at least one server, and no server commits another entry in its place.
 */
export type Property =
  | "electionSafety"
  | "leaderAppendOnly"
  | "logMatching"
  | "leaderCompleteness"
  | "stateMachineSafety"
  | "readsAreFresh"
  | "noLostWrite";

export const properties: readonly Property[] = [
  "electionSafety",
  "leaderAppendOnly",
  "logMatching",
  "leaderCompleteness",
  "stateMachineSafety",
  "readsAreFresh",
  "noLostWrite",
];

// ---------------------------------------------------------------------------------------------
// The state after a step

export interface State {
  servers: Record<ServerId, Server>;
  /** The messages on their way. */
  messages: Record<MessageId, Message>;
  /** Everything that the client asked for. */
  requests: Record<RequestId, Request>;
  /** The links that are cut: the key `1>2` stands for messages from server 1 to server 2. */
  cut: Record<string, true>;
  /** The mutation in force. */
  mutation?: Mutation;
  /** The properties that do not hold any more. */
  broken: Record<Breach["property"], Breach>;
}

export interface Server {
  status: "running" | "suspended" | "crashed";
  /** The current term and vote: what the process knows, or what is on disk while it is crashed. */
  term: Term;
  vote?: ServerId;
  /** The entries after the snapshot. Those after `durable` are not on disk yet. */
  log: Record<Index, Entry>;
  /** The last entry that the snapshot covers. */
  snapshot?: Position;
  /** Only in recordings: `log` does not contain the entries up to this one, although the server has them. */
  omitted?: Index;
  durable: Index;
  /** The membership that this server uses: the newest one in its log. */
  membership: Membership;
  disk: Disk;
  /** The speed of its clock. 1 is correct. */
  clock: number;

  // What follows is in memory only, and absent while the server is crashed.
  role?: Role;
  /** The leader of this term, if it knows it. */
  leader?: ServerId;
  commit?: Index;
  applied?: Index;
  /** The contents of the state machine. */
  data?: Record<string, string>;
  /** The election timeout: when it began, and when it ends. Absent on leaders. */
  timeout?: { from: Time; until: Time };
  /** Who voted for this candidate, or granted a pre-vote. */
  votes?: ServerId[];
  /** What this leader knows about each other server. */
  followers?: Record<ServerId, Follower>;
  /** Until when this leader may answer reads without asking the others. */
  leaseUntil?: Time;
  /** With leases: until when this server supports no other candidate than its leader. */
  promiseUntil?: Time;
}

export type Role = "follower" | "preCandidate" | "candidate" | "leader";

/** What a restart would find, and the writes on their way. */
export interface Disk {
  term: Term;
  vote?: ServerId;
  /** The last entry on disk. */
  last: Position;
  /** The number of incomplete writes. */
  writes: number;
  /** Writes take this many times as long. Absent: 1. */
  factor?: number;
  /** Whether the disk replaces one that was lost, and the server is not readmitted yet. */
  replaced?: true;
}

export interface Follower {
  /** The next entry to send. */
  next: Index;
  /** The highest entry that the leader knows to be on the follower's disk. */
  match: Index;
  /**
   * `probe`: the leader looks for the place where the logs agree. `replicate`: it sends new entries at
   * once. `snapshot`: the follower needs a snapshot.
   */
  flow: "probe" | "replicate" | "snapshot";
}

export interface Position {
  term: Term;
  index: Index;
}

export type Entry = { term: Term } & Content;

export type Content =
  /** The first entry of a new leader. */
  | { type: "noop" }
  | { type: "write"; key: string; value: string; request?: RequestId }
  | { type: "increment"; key: string; request?: RequestId; number: number }
  | { type: "membership"; membership: Membership }
  /** A witness stores only the term. */
  | { type: "withheld" }
  /** Only in recordings: any other entry, in a few letters. */
  | { type: "text"; text: string };

export interface Membership {
  voters: ServerId[];
  /** The old voters, while the membership is joint. A majority of each set must agree. */
  outgoing?: ServerId[];
  learners?: ServerId[];
  /** Those of the voters that store no commands. */
  witnesses?: ServerId[];
}

export type MessageId = number;

export interface Message {
  /** Absent: the client. */
  from?: ServerId;
  /** Absent: the client. */
  to?: ServerId;
  sentAt: Time;
  /** When it will arrive. Absent while it is held. */
  arrivesAt?: Time;
  body: Body;
}

/** Names as in the code. `Append` without entries is a heartbeat. */
export type Body =
  | { type: "preVote"; term: Term; lastLog: Position }
  | { type: "preVoteReply"; term: Term; granted: boolean }
  | { type: "requestVote"; term: Term; lastLog: Position; transfer?: true }
  | { type: "voteReply"; term: Term; granted: boolean }
  | { type: "append"; term: Term; prevLog: Position; entries: Entry[]; leaderCommit: Index }
  /** The follower has received the append. Sent at once. */
  | { type: "appendHeard"; term: Term }
  /** The follower's log agrees with the leader's up to `last`, and is on disk. */
  | { type: "appendStored"; term: Term; last: Index }
  | { type: "appendRejected"; term: Term; prevLog: Position; hint: Position }
  | { type: "installSnapshot"; term: Term; last: Position; data?: Record<string, string> }
  | { type: "timeoutNow"; term: Term }
  /** A follower asks the leader up to where it must apply before it answers a read. */
  | { type: "read" }
  | { type: "readReply"; index?: Index }
  /** From and to the client. */
  | { type: "request"; request: RequestId }
  | { type: "reply"; request: RequestId; result: Result }
  | { type: "redirect"; request: RequestId; leader?: ServerId }
  | { type: "other"; text: string };

export type RequestId = number;

export interface Request {
  command: Command;
  /** By this number, the servers recognize a repetition. A forgetful retry gets a new one. */
  number?: number;
  /** Only in recordings: the number of the client. */
  client?: number;
  sentAt: Time;
  /** Where the client sent it last. */
  server?: ServerId;
  /** How often the client sent it, not counting redirections. */
  tries: number;
  /** For a write: its entry in the log of the server that accepted it. */
  entry?: Position;
  /** Absent until the reply arrives. */
  result?: Result;
  answeredAt?: Time;
}

export type Command =
  | { type: "write"; key: string; value: string }
  | { type: "increment"; key: string }
  | { type: "read"; key: string; stale?: true }
  /** Only in recordings. */
  | { type: "text"; text: string };

/** The value after the command. Absent if there is none for this key. */
export interface Result {
  value?: string;
}

// ---------------------------------------------------------------------------------------------
// Rules and mutations

/** For example `RV.2`. */
export type RuleId = string;

export interface Catalog {
  rules: Record<RuleId, Rule>;
  mutations: MutationInfo[];
}

export interface Rule {
  /** The part of the paper or the thesis, for example `RequestVote RPC`. */
  part: string;
  /** The rule in English. */
  text: string;
  /** The file that carries out the rule, relative to the repository, and the line. */
  file: string;
  line: number;
  /** That line, without indentation. */
  code: string;
}

/** A rule that is broken on purpose, by the name that the model checker gives it. */
export type Mutation =
  | "VoteNotDurable"
  | "AcknowledgesVolatile"
  | "CountsItselfVolatile"
  | "CommitsOldTerm"
  | "ComparesLengths"
  | "VotesTwice"
  | "CutsWithoutConflict"
  | "CommitsWithoutMin"
  | "JointOverUnion"
  | "CountsLearners"
  | "ReadsAlone";

export interface MutationInfo {
  mutation: Mutation;
  /** The rule that it breaks. */
  rule: RuleId;
}

/** What the model checker found. */
export interface Finding {
  /** Ends with the step that breaks the property. */
  run: Run;
  /** The property that does not hold at its end. */
  property: Property;
  /** How many states the model checker visited. */
  states: number;
}

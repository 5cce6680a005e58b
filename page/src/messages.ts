/** Messages with the names and fields of the paper (Figures 2 and 13) and of the thesis. */

import type { Body, Message } from "./engine.js";
import type { Track } from "./history.js";
import { causes } from "./moments.js";
import { sayEntry } from "./say.js";

/** The call that a message is, or that it answers, and where that is defined. */
interface Rpc {
  name: string;
  source: "figure2" | "figure13" | "thesis" | "own";
  isReply?: true;
}

const rpcs: { [type in Body["type"]]?: Rpc } = {
  requestVote: { name: "RequestVote", source: "figure2" },
  voteReply: { name: "RequestVote", source: "figure2", isReply: true },
  append: { name: "AppendEntries", source: "figure2" },
  appendStored: { name: "AppendEntries", source: "figure2", isReply: true },
  appendRejected: { name: "AppendEntries", source: "figure2", isReply: true },
  appendHeard: { name: "AppendEntries", source: "own", isReply: true },
  installSnapshot: { name: "InstallSnapshot", source: "figure13" },
  preVote: { name: "PreVote", source: "thesis" },
  preVoteReply: { name: "PreVote", source: "thesis", isReply: true },
  timeoutNow: { name: "TimeoutNow", source: "thesis" },
  read: { name: "ReadIndex", source: "thesis" },
  readReply: { name: "ReadIndex", source: "thesis", isReply: true },
};

/** Nothing for the messages of the client. */
export function rpcOf({ type }: Body): Rpc | undefined {
  return rpcs[type];
}

export function fieldsOf({ from, body }: Message): Record<string, string | number> {
  const sender = `S${from}`;
  switch (body.type) {
    case "requestVote":
    case "preVote": {
      const { term, lastLog } = body;
      return { term, candidateId: sender, lastLogIndex: lastLog.index, lastLogTerm: lastLog.term };
    }
    case "voteReply":
    case "preVoteReply":
      return { term: body.term, voteGranted: String(body.granted) };
    case "append":
      return {
        term: body.term,
        leaderId: sender,
        prevLogIndex: body.prevLog.index,
        prevLogTerm: body.prevLog.term,
        entries: `[${body.entries.map(sayEntry).join(", ")}]`,
        leaderCommit: body.leaderCommit,
      };
    case "appendStored":
    case "appendRejected":
      return { term: body.term, success: String(body.type === "appendStored") };
    case "installSnapshot":
      return {
        term: body.term,
        leaderId: sender,
        lastIncludedIndex: body.last.index,
        lastIncludedTerm: body.last.term,
        offset: 0,
        // A recording has no data.
        data: Object.entries(body.data ?? {})
          .map(([key, value]) => `${key}=${value}`)
          .join(", "),
        done: "true",
      };
    default:
      return "term" in body ? { term: body.term } : {};
  }
}

/** The message that this step sends or receives, or whose arrival caused it. */
export function messageBehind({ moments, history }: Track, at: number): Message | undefined {
  const [event, cause] = [at, causes(moments, at)[0] ?? -1].map((step) => moments.steps[step]?.event);
  const id = event && "message" in event ? event.message : cause?.type === "delivered" ? cause.message : -1;
  return history.journeys.get(id)?.message;
}

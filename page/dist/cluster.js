/** Questions about the state of the cluster, which texts and drawings must answer alike. */
export function serversOf(state) {
    return Object.keys(state.servers).map(Number);
}
export function majority(voters) {
    return Math.floor(voters.length / 2) + 1;
}
/** The running leader of the latest term. */
export function leaderOf(state) {
    const leaders = serversOf(state).filter((id) => state.servers[id].role === "leader");
    return leaders.sort((one, other) => state.servers[other].term - state.servers[one].term)[0];
}
/** What the newest membership says about a server. */
export function standingOf(state, id) {
    const isLeader = state.servers[id].role === "leader";
    const { membership } = state.servers[isLeader ? id : (leaderOf(state) ?? id)];
    if (membership.witnesses?.includes(id))
        return "witness";
    if (membership.voters.includes(id) || membership.outgoing?.includes(id))
        return "voter";
    return membership.learners?.includes(id) ? "learner" : "outsider";
}
/** How a server differs from a plain voter. While the membership is joint: to which voters it belongs. */
export function captionOf(state, id) {
    const standing = standingOf(state, id);
    // A new disk knows no membership.
    if (standing !== "voter")
        return state.servers[id].disk.replaced ? undefined : standing;
    const { voters, outgoing } = state.servers[leaderOf(state) ?? id].membership;
    if (!outgoing)
        return undefined;
    return !voters.includes(id) ? "old" : outgoing.includes(id) ? "oldAndNew" : "new";
}
/** What its leader knows about a follower. An old leader can have followers, too. */
export function progressOf(state, id) {
    const { role, leader = id } = state.servers[id];
    const known = (leader) => state.servers[leader]?.followers?.[id];
    return role === "leader" ? undefined : (known(leader) ?? known(leaderOf(state) ?? id));
}
export function lastIndex({ log, snapshot }) {
    return Math.max(snapshot?.index ?? 0, ...Object.keys(log).map(Number));
}
/** The servers that have this entry in the log on their disk. */
export function copiesOf(state, { index, term }) {
    return serversOf(state).filter((id) => {
        const { log, durable } = state.servers[id];
        return log[index]?.term === term && durable >= index;
    });
}
/** The servers whose votes or copies a leader counted for this decision. */
export function countedIn(event) {
    return event?.type === "elected" ? event.votes : event?.type === "committed" ? event.storedBy : undefined;
}
/** The key of the client's last request. */
export function keyOf({ requests }) {
    const command = Object.values(requests).at(-1)?.command;
    return command && "key" in command ? command.key : "x";
}
/** A number that was not written to that key yet. */
export function nextValue(state) {
    const key = keyOf(state);
    const written = Object.values(state.requests).flatMap(({ command }) => command.type === "write" && command.key === key ? Number(command.value) || 0 : []);
    return String(Math.max(0, ...written) + 1);
}

// Package mirror is the mirror coordinator. It creates the mirror topics, copies settings, ACLs and group offsets from source clusters, and
// executes `moldau mirror`. The partitions' leaders copy the records, in broker/internal/replica/mirror.
//
// The broker that leads __moldau_mirrors is the coordinator for that leader epoch (term.go). It has a runner for each source (runner.go),
// which is a Kafka client of both clusters. At each interval the runner reads the source's offsets (poll.go), asks the local leaders how far
// they have copied, and commits the group offsets whose records have arrived (finish.go). An operator's command interrupts that work
// (commands.go). Package plan makes the decisions, and defines the terms. Worked examples are at plan.Round, promote and reverse.go.
//
// A deposed coordinator may still run. It cannot store anything, and the controller rejects its changes to a topic if the topic's mirror
// setting has changed, or a mirror was promoted since (mirrorstate.IfLink and IfPromotions).
//
// docs/internals/adr/0037-mirrors.md has the invariants and the reasons.
package mirror

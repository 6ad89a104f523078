// Package mirror is the coordinator of mirrors: it makes their topics, copies settings, ACLs and the offsets of groups, and
// carries out `moldau mirror`. The records are copied by the leaders of the partitions, in broker/internal/replica/mirror.
//
// The broker that leads the topic __moldau_mirrors is the coordinator for that leader epoch (term.go). It has a runner
// for each source (runner.go), which is a Kafka client of both clusters. At each interval the runner looks at the source
// (look.go, topics.go, acls.go), and then asks the leaders and ends a round (finish.go). Package plan makes the decisions.
// A command (commands.go, start.go, promote.go, final.go, reverse.go, verify.go) takes the runner's turn.
//
// An old coordinator may still run. It cannot store anything, and each of its other changes names the state on which it
// was decided (internal/tagged/mirrorstate/condition.go).
//
// docs/internals/adr/0037-mirrors.md has the invariants and the reasons.
package mirror

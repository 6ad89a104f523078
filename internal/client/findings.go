package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file judges a cluster. `moldau cluster`, may-stop, `moldau migrate status` and the console all show its findings.

// Level says how bad a finding is.
type Level string

// The levels, from the worst.
const (
	Problem Level = "problem" // The cluster is not healthy.
	Risk    Level = "risk"    // It works, but it would not survive the loss of a node.
	Warning Level = "warning" // Somebody should look, but the cluster works and is safe.
	Note    Level = "note"    // A limit of this cluster, or of what is known about it.
)

var levels = []Level{Problem, Risk, Warning, Note}

// Finding is something that is wrong. What and Advice are clauses for a person.
type Finding struct {
	Level  Level  `json:"level"`
	What   string `json:"what"`
	Advice string `json:"advice"`
	// Runbook is the URL of the steps that solve it, if there are any.
	Runbook string `json:"runbook,omitempty"`

	role role
}

// role says how a problem relates to the others.
type role int

const (
	unrelated role = iota
	isCause        // A node or a disk has failed.
	isEffect       // It is to be expected while a node or a disk has failed.
)

// Diagnosis is the findings of a cluster, grouped by cause and effect.
type Diagnosis struct {
	// Causes are the failures of nodes and disks. Effects are the problems that such failures bring with them, such as
	// replicas out of sync. Without a cause, these are among the Others.
	Causes, Effects, Others []Finding
}

// Diagnose groups the findings, and keeps their order.
func (h *Health) Diagnose() (d Diagnosis) {
	hasCause := slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.role == isCause })
	for _, f := range h.Findings {
		switch {
		case f.role == isCause:
			d.Causes = append(d.Causes, f)
		case f.role == isEffect && hasCause:
			d.Effects = append(d.Effects, f)
		default:
			d.Others = append(d.Others, f)
		}
	}
	return d
}

func (f Finding) String() string { return f.What + "; " + f.Advice }

// add adds a finding whose advice says all that is to do.
func (h *Health) add(level Level, what, advice string) { h.addWithSteps(level, "", what, advice) }

func (h *Health) addWithSteps(level Level, steps runbook.Entry, what, advice string) {
	h.insert(Finding{level, what, advice, steps.URL(), unrelated})
}

func (h *Health) addProblem(r role, steps runbook.Entry, what, advice string) {
	h.insert(Finding{Problem, what, advice, steps.URL(), r})
}

// insert keeps the findings sorted by level, and within a level in the order of the calls.
func (h *Health) insert(f Finding) {
	h.Findings = append(h.Findings, f)
	slices.SortStableFunc(h.Findings, func(a, b Finding) int { return slices.Index(levels, a.Level) - slices.Index(levels, b.Level) })
}

// First describes the most serious finding of a level. It returns "" if there is none.
func (h *Health) First(level Level) string {
	if i := slices.IndexFunc(h.Findings, func(f Finding) bool { return f.Level == level }); i >= 0 {
		return h.Findings[i].What
	}
	return ""
}

// causes has the entries of the runbook for problems that bring others with them. An earlier one is solved first.
var causes = []runbook.Entry{runbook.MajorityGone, runbook.DiskFull, runbook.DiskFailed, runbook.NodeLostData, runbook.NodeDown}

// cause returns the entry for replicas that are out of sync or cannot lead.
func (h *Health) cause() runbook.Entry {
	for _, e := range causes {
		if slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.Runbook == e.URL() }) {
			return e
		}
	}
	return runbook.NodeCannotWork
}

// RunbookLinks returns the links of the findings, each once, in the order in which to follow them.
func (h *Health) RunbookLinks() (links []string) {
	if h.NoQuorum { // The other findings follow from that, or are out of date.
		return []string{runbook.MajorityGone.URL()}
	}
	cause := h.cause()
	if cause != runbook.NodeCannotWork {
		links = append(links, cause.URL())
	}
	for _, f := range h.Findings {
		follows := cause != runbook.NodeCannotWork && f.Runbook == runbook.NodeCannotWork.URL() // Others cannot fetch.
		if f.Runbook != "" && !follows && !slices.Contains(links, f.Runbook) {
			links = append(links, f.Runbook)
		}
	}
	return links
}

// Examine is Health, and also looks for what does not depend on one node. It leaves out what the user may not describe.
func (cl *Client) Examine(ctx context.Context) (*Health, error) {
	h, err := cl.Health(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, cl.healthPatience())
	defer cancel()
	var topics []Resource
	for _, t := range h.topics {
		if t.replicas > 1 {
			topics = append(topics, TopicResource(t.name))
		}
	}
	var settings map[Resource]map[string]Setting
	if via, ok := h.anyAnsweringBroker(); ok {
		settings, _ = cl.ReadSettings(ctx, via, topics, config.MinInsyncReplicas)
	}
	h.judgeRisks(settings)
	cl.judgeAftermath(ctx, h)
	cl.judgeMirrors(ctx, h)
	return h, nil
}

// judge adds the findings about the quorum, the nodes and the partitions.
func (h *Health) judge(dirs []LogDir) {
	if h.NoQuorum {
		h.addProblem(isCause, runbook.MajorityGone, "no active controller is responding, so the other information may be out of date", "a majority of the controllers must be running")
	}
	if h.Offline > 0 {
		h.addProblem(isEffect, runbook.NoLeader, "clients cannot use "+units.Count(h.Offline, "partition")+" without a leader", "start the brokers that have the replicas; `moldau cluster recover` shows why a partition has no leader")
	}
	var unknown []string
	for _, n := range h.Nodes {
		h.judgeNode(n)
		if !n.Reports && (n.Broker == "up" || n.Broker == "" && (n.Quorum == "leader" || n.Quorum == "voter")) {
			unknown = append(unknown, strconv.Itoa(int(n.ID)))
		}
	}
	for _, d := range dirs {
		if d.State == "offline" {
			h.addProblem(isCause, runbook.DiskFailed, d.DescribeProblem(), "repair, mount or replace its disk, and restart the node")
		}
		for _, corruption := range cmp.Or(d.Scrub, &scrubstate.Status{}).Corruption {
			switch {
			case corruption.NeedsOperator():
				h.addWithSteps(Problem, runbook.ReadersStop, d.describeRange(corruption), "start all its replicas, or run `moldau cluster salvage`")
			case corruption.Lost:
				h.addWithSteps(Warning, runbook.RecordsCorrupt, d.describeRange(corruption), "check the disk; this warning ends when the node restarts")
			default:
				h.addWithSteps(Warning, runbook.RecordsCorrupt, d.describeRange(corruption), "start all its replicas, and run `moldau cluster scrub`")
			}
		}
		h.judgeTails(d)
	}
	cause := h.cause()
	if h.UnderReplicated > 0 {
		h.addProblem(isEffect, cause, "replicas are out of sync in "+units.Count(h.UnderReplicated, "partition"), "if they do not catch up, check the logs of their brokers")
	}
	if h.OfflineReplicas > 0 {
		h.addProblem(isEffect, cause, units.Count(h.OfflineReplicas, "replica")+" of running brokers cannot lead", "check the logs of these brokers")
	}
	const rights = "authenticate as a user with Describe permission on all topics"
	if h.hidden.Unhealthy > 0 {
		h.addProblem(isEffect, "", "a leader or an in-sync replica is missing in "+units.Count(h.hidden.Unhealthy, "partition")+" that this user cannot see", rights)
	}
	if h.hidden.Topics > 0 {
		h.add(Warning, "this user cannot see "+units.Count(h.hidden.Topics, "topic")+", so the counts and risks are not complete", rights)
	}
	if len(unknown) > 0 {
		h.add(Note, "it is not known whether node "+strings.Join(unknown, ", ")+" can write, sync and fetch",
			"Apache Kafka does not report that, and other nodes need permission to describe the cluster")
	}
}

// stepsForTrouble has the entry of the runbook for the troubles that have a more exact one than NodeCannotWork.
var stepsForTrouble = map[nodestate.Kind]runbook.Entry{
	nodestate.Disk: runbook.DiskFailed, nodestate.Full: runbook.DiskFull, nodestate.Fenced: runbook.SharedBucket,
}

var roleOfTrouble = map[nodestate.Kind]role{nodestate.Disk: isCause, nodestate.Full: isCause, nodestate.Fetch: isEffect}

func (h *Health) judgeNode(n NodeStatus) {
	switch n.Broker {
	case "down":
		h.addProblem(isCause, runbook.NodeDown, fmt.Sprintf("broker %d is down and holds %s", n.ID, units.Count(n.Replicas, "replica")), "start it, or check its log to see why it is fenced")
	case "no response":
		h.addProblem(isCause, runbook.NodeDown, fmt.Sprintf("broker %d does not respond at %s, but is still registered as the leader of %s", n.ID, n.Address, units.Count(n.Leads, "partition")),
			"check its process and the network")
	}
	for _, t := range n.Troubles {
		switch what := fmt.Sprintf("node %d %s", n.ID, t.What); {
		case t.Kind == nodestate.Metadata && h.NoQuorum: // Every node would say so.
		case t.Kind == nodestate.Clock, t.Kind == nodestate.DeadLetters:
			h.addWithSteps(Warning, runbook.NodeCannotWork, what, t.Advice)
		case t.Kind == nodestate.Uploads:
			h.addWithSteps(Warning, runbook.UploadsStopped, what, t.Advice)
		default:
			h.addProblem(roleOfTrouble[t.Kind], cmp.Or(stepsForTrouble[t.Kind], runbook.NodeCannotWork), what, t.Advice)
		}
	}
	if n.hasTwin {
		h.addWithSteps(Problem, runbook.WrongSetting, fmt.Sprintf("two nodes run with node.id=%d", n.ID), "stop the new one, or give it another id")
	}
	const reachable = "check its process, its disk, and its connection to the active controller"
	switch {
	case n.Quorum == "lost disk":
		h.addWithSteps(Problem, runbook.NodeLostData, fmt.Sprintf("controller %d has a new disk and does not vote", n.ID), fmt.Sprintf("run `moldau cluster replace %d --apply`", n.ID))
	case n.Quorum == "unreachable voter":
		r := unrelated
		if n.Broker == "down" || n.Broker == "no response" {
			r = isEffect
		}
		h.addProblem(r, runbook.NodeDown, fmt.Sprintf("controller %d is not replicating the metadata log", n.ID), reachable)
	case n.Quorum == "lagging voter":
		h.addWithSteps(Problem, runbook.NodeCannotWork, fmt.Sprintf("controller %d fetches the metadata log, but does not store its newest records", n.ID), "check its disk")
	case n.Behind && n.Broker == "up":
		h.addWithSteps(Problem, runbook.NodeCannotWork, fmt.Sprintf("the metadata of broker %d is not advancing", n.ID), reachable)
	}
}

// WhyNoVote returns why nobody should count on the vote of this node, or "".
func (n NodeStatus) WhyNoVote() string {
	return n.whyUnfit(nodestate.Fetch, nodestate.Fenced, nodestate.Uploads, nodestate.Clock, nodestate.DeadLetters)
}

// WhyNoReplica returns why nobody should count on the replicas of this node, even if they are in the ISR, or "".
func (n NodeStatus) WhyNoReplica() string {
	return n.whyUnfit(nodestate.Fenced, nodestate.Uploads, nodestate.Clock, nodestate.DeadLetters)
}

// whyUnfit takes a kind of trouble that only a newer node knows as harmful.
func (n NodeStatus) whyUnfit(harmless ...nodestate.Kind) string {
	for _, t := range n.Troubles {
		if !slices.Contains(harmless, t.Kind) {
			return fmt.Sprintf("node %d %s", n.ID, t.What)
		}
	}
	if n.Behind {
		return fmt.Sprintf("node %d is falling behind the metadata log", n.ID)
	}
	return ""
}

// weakness is a reason why a topic would not survive the loss of a node.
type weakness int

const (
	noWeakness weakness = iota
	hasOneReplica
	acknowledgesAlone
	needsAllReplicas
)

// weaknessOf takes 0 for a min.insync.replicas that is unknown.
func weaknessOf(replicas, minISR int) weakness {
	switch {
	case replicas == 1:
		return hasOneReplica
	case minISR == 1:
		return acknowledgesAlone
	case minISR >= replicas:
		return needsAllReplicas
	}
	return noWeakness
}

// judgeTopics names each topic that would not survive the loss of a node. settings has those of the topics with several replicas.
func (h *Health) judgeTopics(settings map[Resource]map[string]Setting) {
	brokers := len(slices.DeleteFunc(slices.Clone(h.Nodes), func(n NodeStatus) bool { return n.Broker == "" }))
	if brokers < 2 {
		return
	}
	weak := map[weakness][]string{}
	for _, t := range h.topics {
		minISR, _ := strconv.Atoi(settings[TopicResource(t.name)][config.MinInsyncReplicas].Value)
		w := weaknessOf(t.replicas, minISR)
		weak[w] = append(weak[w], t.name)
	}
	for _, w := range []weakness{hasOneReplica, acknowledgesAlone, needsAllReplicas} {
		if len(weak[w]) == 0 {
			continue
		}
		level, what, topic := Risk, strings.Join(weak[w], ", ")+" have ", "TOPIC"
		if len(weak[w]) == 1 {
			what, topic = weak[w][0]+" has ", weak[w][0]
		}
		var advice string
		switch w {
		case hasOneReplica:
			what += "one replica, so a single broker failure can lose all records"
			advice = fmt.Sprintf("run `moldau cluster grow --replication-factor %d --topic %s`", min(brokers, config.SafeReplicas), topic)
		case acknowledgesAlone:
			what += "min.insync.replicas=1, so a single broker failure can lose acknowledged records"
			advice = "run `moldau cluster grow --topic " + topic + "`"
		default:
			what += "no more replicas than min.insync.replicas, so a single broker failure stops writes with acks=all"
			advice = "add a replica with `moldau cluster set-replication`, or lower that setting if it is above 2"
		}
		if brokers == 2 && w != hasOneReplica { // Two brokers must give up either durability or availability. Neither choice is wrong.
			level, advice = Note, "add a third broker to be both durable and available"
		}
		h.add(level, what, advice)
	}
}

// judgeRisks looks for what would not survive the loss of a node.
func (h *Health) judgeRisks(settings map[Resource]map[string]Setting) {
	if q := h.Quorum; q != nil && len(h.Nodes) >= 3 && len(q.CurrentVoters) < 3 {
		h.add(Risk, fmt.Sprintf("the quorum has only %s among %d nodes, so losing a voter stops all elections", units.Count(len(q.CurrentVoters), "voter"), len(h.Nodes)),
			"run `moldau cluster grow` to fix this")
	}
	h.judgeTopics(settings)
	if b := h.Backup; b != nil && b.Late {
		h.addWithSteps(Risk, runbook.BackupLate, "the backup is late: "+cmp.Or(b.Trouble, "its uploads are slow"), "run `moldau remote check` to test the bucket")
	}
}

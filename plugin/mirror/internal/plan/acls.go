package plan

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// WantedACLs returns the ACLs that this cluster should have: the source's ACLs on the mirror topics and on the given groups, sorted.
//
// A prefixed or wildcard ACL could also affect unrelated local resources. So it is replaced by one literal ACL for each matching
// name. For example, an ACL on the prefix "orders" becomes one on the mirror orders-eu, and does not cover the local topic
// orders-test. A prefixed ACL is copied as it is only if the mirror copies all names with that prefix.
//
// left lists the source's ACLs that were replaced in this way, and those on resources other than topics and groups, which are not
// copied.
func WantedACLs(w World, groups []string, source []client.ACL) (wanted, left []client.ACL) {
	mirrors := w.Mirrors()
	others := slices.DeleteFunc(slices.Collect(maps.Keys(w.Local)), func(name string) bool { return w.IsMirror(name) || w.Topics[name].IsPromoted() })
	chosenTopics, _ := w.Spec.Choice.TopicPattern() // The start command has validated both patterns.
	chosenGroups, _ := mirrorstate.NewPattern(w.Spec.Choice.Groups)
	for _, a := range source {
		names, pattern := groups, w.Spec.Choice.Groups
		if a.Resource == kmsg.ACLResourceTypeTopic {
			if names, pattern = mirrors, w.Spec.Choice.Topics; w.Spec.Choice.Exclude != "" { // With --exclude, the mirror may skip some topics of any prefix.
				pattern = ""
			}
		} else if a.Resource != kmsg.ACLResourceTypeGroup {
			left = append(left, a)
			continue
		}
		_, isListed := slices.BinarySearch(names, a.Name)
		switch {
		case !a.Prefix && a.Name != "*":
			// Copy a DENY ACL before its topic exists here, because a prefixed ALLOW ACL may grant access as soon as the topic is created.
			isAhead := a.Deny && chosenTopics.MatchesTopic(a.Name) && w.Local[a.Name].Partitions == 0
			if isListed || a.Resource == kmsg.ACLResourceTypeGroup && chosenGroups.Matches(a.Name) || a.Resource == kmsg.ACLResourceTypeTopic && isAhead {
				wanted = append(wanted, a)
			}
		case a.Prefix && coversPrefix(pattern, a.Name) && (a.Resource == kmsg.ACLResourceTypeGroup ||
			!strings.HasPrefix(a.Name, "_") && !slices.ContainsFunc(others, func(name string) bool { return covers(a, name) })):
			wanted = append(wanted, a)
		default:
			before := len(wanted)
			for _, name := range names {
				if narrow := a; covers(a, name) && name != "*" {
					narrow.Name, narrow.Prefix = name, false
					wanted = append(wanted, narrow)
				}
			}
			if len(wanted) > before {
				left = append(left, a)
			}
		}
	}
	wanted = append(wanted, narrowDenials(wanted, source)...)
	slices.SortFunc(wanted, client.ACL.Compare)
	return slices.Compact(wanted), left
}

// narrowDenials returns the DENY ACLs that must accompany the ALLOW ACLs in wanted, so that this cluster allows no more than the
// source. If a prefixed or wildcard DENY ACL of the source covers an ALLOW ACL, the result has a copy of that DENY ACL with the
// ALLOW ACL's name or prefix.
func narrowDenials(wanted, source []client.ACL) (denials []client.ACL) {
	for _, denial := range source {
		if !denial.Deny || !denial.Prefix && denial.Name != "*" {
			continue
		}
		for _, a := range wanted {
			if narrow := denial; !a.Deny && a.Resource == denial.Resource && covers(denial, a.Name) {
				narrow.Name, narrow.Prefix = a.Name, a.Prefix
				denials = append(denials, narrow)
			}
		}
	}
	return denials
}

func covers(a client.ACL, name string) bool {
	if a.Prefix {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == "*" || a.Name == name
}

// coversPrefix reports whether a regular expression matches every name with the prefix. It recognizes only forms such as orders.* and a|orders.*.
func coversPrefix(pattern, prefix string) (isCovered bool) {
	for part := range strings.SplitSeq(pattern, "|") {
		head, isOpen := strings.CutSuffix(part, ".*")
		re, err := regexp.Compile(head)
		if err != nil || strings.Contains(part, `\Q`) { // The split may have broken the pattern at a | that is in brackets, or quoted.
			return false
		}
		literal, isWhole := re.LiteralPrefix()
		isCovered = isCovered || isOpen && isWhole && strings.HasPrefix(prefix, literal)
	}
	return isCovered
}

// ChangeACLs returns the ACLs to create and to remove, so that this cluster has those in wanted. local lists this cluster's ACLs,
// and made lists those of them that the mirror has created. ChangeACLs removes only ACLs in made, and keeps the access to promoted
// topics.
//
// keep is the next value of made. The caller must store it before it creates any ACL, so that a crash cannot leave an ACL that the
// mirror would never remove.
func ChangeACLs(w World, wanted, local, made []client.ACL) (create, remove, keep []client.ACL) {
	isWanted, isLocal, isMade := aclSet(wanted), aclSet(local), aclSet(made)
	for _, a := range wanted {
		if !isLocal[a] {
			create = append(create, a)
		}
		if !isLocal[a] || isMade[a] {
			keep = append(keep, a)
		}
	}
	promoted := slices.DeleteFunc(slices.Collect(maps.Keys(w.Topics)), func(name string) bool { return !w.Topics[name].IsPromoted() || w.IsMirror(name) })
	for _, a := range made {
		isOfTopic := a.Resource == kmsg.ACLResourceTypeTopic
		if isWanted[a] || !isLocal[a] || isOfTopic && !a.Prefix && slices.Contains(promoted, a.Name) {
			continue
		}
		remove, keep = append(remove, a), append(keep, a)
		for _, name := range promoted {
			if narrow := a; isOfTopic && covers(a, name) {
				if narrow.Name, narrow.Prefix = name, false; !isLocal[narrow] {
					create = append(create, narrow)
				}
			}
		}
	}
	slices.SortFunc(keep, client.ACL.Compare)
	return create, remove, slices.Compact(keep)
}

// AdoptACLs runs on the old primary during a failover with --reverse. It adds to adopted each ALLOW ACL that both clusters have on a
// topic that fails over. The mirror later deletes an adopted ACL if the new primary deletes it, so that a failback cannot bring back
// revoked access. DENY ACLs and group ACLs are not adopted, because a group may keep running on the old primary.
func AdoptACLs(w World, handedOver []string, source, local, adopted []client.ACL) []client.ACL {
	wanted, _ := WantedACLs(w, nil, source)
	isWanted, isAtSource := aclSet(wanted), aclSet(source)
	adopted = slices.Clone(adopted)
	for _, a := range local {
		if isWanted[a] && isAtSource[a] && !a.Deny && a.Resource == kmsg.ACLResourceTypeTopic &&
			slices.ContainsFunc(handedOver, func(name string) bool { return covers(a, name) }) {
			adopted = append(adopted, a)
		}
	}
	slices.SortFunc(adopted, client.ACL.Compare)
	return slices.Compact(adopted)
}

// SplitAdopted splits the adopted ACLs (see AdoptACLs) into those that the source has deleted, and those that both clusters still have.
// The mirror may delete only the first kind, because an operator, not the mirror, created the adopted ACLs.
func SplitAdopted(adopted, source, local []client.ACL) (revoked, rest []client.ACL) {
	isAtSource, isLocal := aclSet(source), aclSet(local)
	for _, a := range adopted {
		if !isAtSource[a] {
			revoked = append(revoked, a)
		} else if isLocal[a] {
			rest = append(rest, a)
		}
	}
	return revoked, rest
}

func aclSet(acls []client.ACL) map[client.ACL]bool {
	has := map[client.ACL]bool{}
	for _, a := range acls {
		has[a] = true
	}
	return has
}

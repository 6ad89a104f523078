package quota

import (
	"iter"
	"net/netip"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ClientIdentity identifies a client for quotas.
type ClientIdentity struct {
	User string // The principal's name, without "User:".
	ID   string // Kafka's client.id.
}

// entitySelector says which users, client ids or addresses a quota is for.
type entitySelector struct {
	kind entitySelectorKind
	name string
}

type entitySelectorKind int8

const (
	absent   entitySelectorKind = iota // All names share the quota.
	eachName                           // Kafka's default entity: each name has this quota for itself.
	oneName
)

// limitKey identifies a configured quota. For an IP quota, the user field holds the IP address.
type limitKey struct {
	quota        string
	user, client entitySelector
}

// limits holds the configured quotas. It is immutable.
type limits map[limitKey]float64

func newLimits(records iter.Seq[*metadata.ClientQuotaRecord]) limits {
	l := limits{}
	for r := range records {
		key := limitKey{quota: r.Name}
		for _, part := range r.Entity {
			s := entitySelector{kind: eachName}
			if part.Name != nil {
				s = entitySelector{oneName, *part.Name}
			}
			if ip, err := netip.ParseAddr(s.name); err == nil && part.Type == metadata.EntityIP {
				s.name = ip.Unmap().String()
			}
			if part.Type == metadata.EntityClientID {
				key.client = s
			} else {
				key.user = s
			}
		}
		l[key] = r.Value
	}
	return l
}

// findClientLimit returns the client's limit for the named quota, or 0 if no limit applies. It also returns the
// key under which the client's usage is counted. Clients with the same key share the limit.
//
// User quotas take precedence over client id quotas. Quotas for a specific name take precedence over
// default quotas (KIP-55).
func (l limits) findClientLimit(quota string, c ClientIdentity) (limit float64, account limitKey) {
	user, client := entitySelector{oneName, c.User}, entitySelector{oneName, c.ID}
	for _, u := range [...]entitySelector{user, {kind: eachName}, {}} {
		for _, id := range [...]entitySelector{client, {kind: eachName}, {}} {
			if limit, ok := l[limitKey{quota, u, id}]; ok {
				account.quota = quota
				if u.kind != absent {
					account.user = user
				}
				if id.kind != absent {
					account.client = client
				}
				return limit, account
			}
		}
	}
	return 0, account
}

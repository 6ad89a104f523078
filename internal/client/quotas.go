package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/units"
)

// DefaultEntity stands in a QuotaEntity for each user, client id or address that has no quota of its own.
const DefaultEntity = "<default>"

// QuotaEntity names the clients that a quota limits. An empty field is not part of the entity.
type QuotaEntity struct{ User, ClientID, IP string }

type entityPart struct {
	kind string // Kafka's name.
	name *string
}

func (e *QuotaEntity) parts() []entityPart {
	return []entityPart{{"user", &e.User}, {"client-id", &e.ClientID}, {"ip", &e.IP}}
}

func (e QuotaEntity) String() string {
	var words []string
	for _, p := range e.parts() {
		if *p.name != "" {
			words = append(words, p.kind+" "+*p.name)
		}
	}
	return strings.Join(words, ", ")
}

// Quota is one limit of an entity, such as producer_byte_rate. As a change, the value 0 removes the limit.
type Quota struct {
	Entity QuotaEntity
	Name   string
	Value  float64
}

// QuotaNames lists the limits that the entity can have.
func (e QuotaEntity) QuotaNames() []string {
	if e.IP != "" {
		return []string{"connection_creation_rate"}
	}
	return []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"}
}

// CheckQuotaName returns an error if the entity is not valid, or cannot have this limit.
func (e QuotaEntity) CheckQuotaName(name string) error {
	switch {
	case e == QuotaEntity{} || e.IP != "" && e != QuotaEntity{IP: e.IP}:
		return errors.New("a quota is for a user, a client id, both of them, or an IP address")
	case strings.HasPrefix(e.User, "User:"):
		return fmt.Errorf("a quota names its user without the type; write %s", strings.TrimPrefix(e.User, "User:"))
	case e.User == "*" || e.ClientID == "*" || e.IP == "*":
		return fmt.Errorf("a quota takes * as a name; write %s for all that have no quota of their own", DefaultEntity)
	case !slices.Contains(e.QuotaNames(), name):
		return fmt.Errorf("%v cannot have the quota %s; it can have %s", e, name, strings.Join(e.QuotaNames(), ", "))
	}
	return nil
}

// ParseQuota reads a limit. A rate of bytes may have a unit, as in 10MiB or 10MiB/s.
func ParseQuota(e QuotaEntity, name, text string) (Quota, error) {
	if err := e.CheckQuotaName(name); err != nil {
		return Quota{}, err
	}
	value, err := strconv.ParseFloat(text, 64)
	example := "50"
	if strings.HasSuffix(name, "_byte_rate") {
		example = "10MiB"
		if n, ok := units.ParseBytes(strings.TrimSuffix(text, "/s")); ok {
			value, err = float64(n), nil
		}
	}
	if err != nil || value <= 0 || math.IsNaN(value) || math.IsInf(value, 0) {
		return Quota{}, fmt.Errorf("%s: %q is not a limit above 0, such as %s", name, text, example)
	}
	return Quota{e, name, value}, nil
}

// FormatValue prints the limit exactly, so that ParseQuota reads it.
func (q Quota) FormatValue() string {
	if strings.HasSuffix(q.Name, "_byte_rate") && q.Value >= 1024 && q.Value < math.MaxInt64 {
		if text, ok := units.FormatWholeBytes(int64(q.Value)); ok {
			return text + "/s"
		}
	}
	return strconv.FormatFloat(q.Value, 'f', -1, 64)
}

// ListQuotas returns all quotas, sorted.
func (cl *Client) ListQuotas(ctx context.Context) (quotas []Quota, _ error) {
	resp, err := SendRequest[*kmsg.DescribeClientQuotasResponse](ctx, cl, kmsg.NewPtrDescribeClientQuotasRequest())
	if err != nil {
		return nil, err
	}
	for _, entry := range resp.Entries {
		var e QuotaEntity
		for _, p := range e.parts() {
			for _, found := range entry.Entity {
				if found.Type == p.kind {
					*p.name = cmp.Or(stringOrEmpty(found.Name), DefaultEntity)
				}
			}
		}
		for _, v := range entry.Values {
			quotas = append(quotas, Quota{e, v.Key, v.Value})
		}
	}
	SortBy(quotas, func(q Quota) string { return q.Entity.String() + "\x00" + q.Name })
	return quotas, ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// ChangeQuotas sets and removes limits. With onlyCheck, the controller only says whether it would.
func (cl *Client) ChangeQuotas(ctx context.Context, changes []Quota, onlyCheck bool) error {
	req := &kmsg.AlterClientQuotasRequest{ValidateOnly: onlyCheck}
	entries := map[QuotaEntity]int{} // A request may name an entity only once.
	for _, q := range changes {
		i, ok := entries[q.Entity]
		if !ok {
			i, entries[q.Entity] = len(req.Entries), len(req.Entries)
			req.Entries = append(req.Entries, kmsg.AlterClientQuotasRequestEntry{Entity: q.Entity.toRequest()})
		}
		req.Entries[i].Ops = append(req.Entries[i].Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: q.Name, Value: q.Value, Remove: q.Value == 0})
	}
	resp, err := SendRequest[*kmsg.AlterClientQuotasResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	for _, entry := range resp.Entries {
		if refusal := ErrorFromCode(entry.ErrorCode, entry.ErrorMessage); refusal != nil {
			var words []string
			for _, p := range entry.Entity {
				words = append(words, p.Type+" "+cmp.Or(stringOrEmpty(p.Name), DefaultEntity))
			}
			err = errors.Join(err, fmt.Errorf("the quota of %s: %w", strings.Join(words, ", "), refusal))
		}
	}
	return err
}

func (e QuotaEntity) toRequest() (parts []kmsg.AlterClientQuotasRequestEntryEntity) {
	for _, p := range e.parts() {
		if *p.name == DefaultEntity {
			parts = append(parts, kmsg.AlterClientQuotasRequestEntryEntity{Type: p.kind})
		} else if *p.name != "" {
			parts = append(parts, kmsg.AlterClientQuotasRequestEntryEntity{Type: p.kind, Name: p.name})
		}
	}
	return parts
}

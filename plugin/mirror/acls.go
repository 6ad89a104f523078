package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// aclChanges is the result of comparing the ACLs of both clusters. create and remove are the changes to make here. keep lists the
// ACLs that the mirror then manages, and adopted those that it has taken over in a failover (plan.AdoptACLs). left lists the
// source's ACLs that are not copied, or only for single names.
type aclChanges struct{ create, remove, keep, adopted, left []client.ACL }

func (r *runner) listACLs(ctx context.Context) (source, local []client.ACL, err error) {
	source, err = r.source.ListACLs(ctx)
	if errors.Is(err, client.ErrACLsOff) {
		return nil, nil, errors.New("the source has no ACLs; start the mirror without --acls")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the ACLs of the source cannot be read, which needs Describe on its cluster: %w", err)
	}
	local, err = r.local.ListACLs(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("the ACLs of this cluster cannot be read: %w", err)
	}
	return source, local, nil
}

func (r *runner) planACLs(ctx context.Context, w plan.World, groups []string) (c aclChanges, _ error) {
	source, local, err := r.listACLs(ctx)
	if err != nil {
		return c, err
	}
	var wanted, revoked []client.ACL
	wanted, c.left = plan.WantedACLs(w, groups, source)
	revoked, c.adopted = plan.SplitAdopted(r.adopted, source, local)
	c.create, c.remove, c.keep = plan.ChangeACLs(w, wanted, local, slices.Concat(r.acls, revoked))
	return c, nil
}

func (r *runner) syncACLs(ctx context.Context) error {
	if !r.spec.Choice.ACLs || r.spec.Ended {
		return nil
	}
	// Add the groups in r.groups, because a group that now runs in this cluster needs its ACLs even if the source no longer lists it.
	groups := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(r.listed)), maps.Keys(r.groups.ByName)))))
	c, err := r.planACLs(ctx, r.world(), groups)
	if err == nil {
		err = r.storeACLs(aclsKind, &r.acls, c.keep)
	}
	// An adopted ACL that the source has revoked moves from c.adopted to c.keep. Store c.adopted second, so that after a crash the
	// ACL is still in one of the two lists.
	if err == nil {
		err = r.storeACLs(adoptedKind, &r.adopted, c.adopted)
	}
	// Apply the changes that restrict access before those that grant it, so that no intermediate state allows more than the source does.
	isDeny, isAllow := func(a client.ACL) bool { return a.Deny }, func(a client.ACL) bool { return !a.Deny }
	for _, step := range []struct {
		acls   []client.ACL
		change func(context.Context, []client.ACL) error
	}{
		{slices.DeleteFunc(slices.Clone(c.create), isAllow), r.local.AddACLs},
		{slices.DeleteFunc(slices.Clone(c.remove), isDeny), r.local.RemoveACLs},
		{slices.DeleteFunc(c.create, isDeny), r.local.AddACLs},
		{slices.DeleteFunc(c.remove, isAllow), r.local.RemoveACLs},
	} {
		for some := range client.ChunkBySize(step.acls, aclBytes) {
			if err == nil {
				err = step.change(ctx, some)
			}
		}
	}
	return err
}

// aclBytes returns the size with which an ACL counts toward a request's limit, client.MaxRequestBytes. Short ACLs count as larger than they
// are, so that a request has at most about 500 of them.
func aclBytes(a client.ACL) int {
	return max(len(a.Name)+len(a.Principal)+len(a.Host), client.MaxRequestBytes/chunk)
}

// adoptACLs runs on the old primary in a failover with --reverse. It stores which ALLOW ACLs both clusters have on the topics that
// fail over (handedOver), so that the mirror deletes such an ACL here if the new primary deletes it.
func (c *command) adoptACLs(ctx context.Context, w plan.World, handedOver []string) error {
	if !c.Choice.ACLs || len(handedOver) == 0 {
		return nil
	}
	var source, local []client.ACL
	err := c.connect()
	if err == nil {
		source, local, err = c.listACLs(ctx)
	}
	if err != nil { // Do not block the failover because of ACLs.
		c.note("WARNING: the former source keeps the permissions that you revoke here, so revoke them in both clusters; it reports: %v", err)
		return ctx.Err() // A canceled command cannot deliver the warning, so fail and let the next run try again.
	}
	return c.storeACLs(adoptedKind, &c.adopted, plan.AdoptACLs(w, handedOver, source, local, c.adopted))
}

// aclRecords is the number of records in __moldau_mirrors over which a list of ACLs is spread, because one holds only about 120,000 ACLs.
const aclRecords = 256

func splitACLs(acls []client.ACL) (parts [aclRecords][]client.ACL) {
	for _, a := range acls {
		i := crc32.ChecksumIEEE([]byte(a.Name)) % aclRecords
		parts[i] = append(parts[i], a)
	}
	return parts
}

// storeACLs sets *list to next, and writes only the changed parts of the list to __moldau_mirrors.
func (r *runner) storeACLs(kind string, list *[]client.ACL, next []client.ACL) error {
	before, values := splitACLs(*list), map[string]any{}
	for i, part := range splitACLs(next) {
		if !slices.Equal(part, before[i]) {
			values[r.key(kind, strconv.Itoa(i))] = part
		}
	}
	*list = next
	return r.store(values)
}

func loadACLs(list *[]client.ACL, record []byte) error {
	var part []client.ACL
	err := json.Unmarshal(record, &part)
	*list = append(*list, part...)
	return err
}

package kafkatools

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
)

// aclTool holds the state of one run of kafka-acls.
type aclTool struct {
	e       *Env
	o       *parsedOptions
	cl      *client.Client
	answers *bufio.Scanner // Reads the user's answers from standard input.
}

// runKafkaACLs implements kafka-acls.
func runKafkaACLs(ctx context.Context, e *Env, args []string) error {
	o, err := parseACLArgs(e, args)
	if err != nil {
		return err
	}
	err = (&aclTool{e: e, o: o, answers: bufio.NewScanner(textfile.NewReader(e.In, "standard input"))}).run(ctx)
	if isReported(err) {
		return err
	}
	f := toJavaException(err)
	return e.exitWithOutput("Error while executing ACL command: %s\n%s", f.message, f.String())
}

func (t *aclTool) run(ctx context.Context) error {
	if err := t.o.validateValues("command-config", "bootstrap-server", "resource-pattern-type"); err != nil {
		return err
	}
	acls, err := t.aclsFromOptions()
	if err != nil {
		return err
	}
	action, call := t.list, "describeAcls"
	switch {
	case t.o.has("add"):
		action = t.add
	case t.o.has("remove"):
		action, call = t.remove, "deleteAcls"
	}
	if t.cl, err = t.e.connectAdmin(ctx, t.o, call); err != nil {
		return err
	}
	defer t.cl.Close()
	return wrapInExecutionException(action(ctx, acls))
}

// fetchMatchingACLs returns the ACLs of all resources that match a filter.
func (t *aclTool) fetchMatchingACLs(ctx context.Context, filter aclResourcePattern) (aclsByResourcePattern, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = filter.resource, filter.patternType
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	if filter != everyResource {
		req.ResourceName = &filter.name
	}
	resp, err := client.SendRequest[*kmsg.DescribeACLsResponse](ctx, t.cl, req)
	if err != nil {
		return nil, err
	}
	found := aclsByResourcePattern{}
	for _, r := range resp.Resources {
		entries := aclEntries{}
		for _, a := range r.ACLs {
			entries[aclEntry{a.Principal, a.Host, a.Operation, a.PermissionType}] = true
		}
		found[aclResourcePattern{r.ResourceType, r.ResourceName, r.ResourcePatternType}] = entries
	}
	return found, client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

func (t *aclTool) list(ctx context.Context, filters aclsByResourcePattern) error {
	all := aclsByResourcePattern{}
	for filter := range filters {
		found, err := t.fetchMatchingACLs(ctx, filter)
		if err != nil {
			return err
		}
		maps.Copy(all, found)
	}
	principals := t.o.trimmedValues("principal")
	if len(principals) == 0 {
		t.printACLs(all, "")
	}
	for _, principal := range principals {
		fmt.Fprintf(t.e.Out, "ACLs for principal `%s`\n", principal)
		t.printACLs(all, principal)
	}
	return nil
}

// printACLs prints the ACLs of one principal, or all ACLs if principal is empty.
func (t *aclTool) printACLs(acls aclsByResourcePattern, principal string) {
	for _, pattern := range keysSortedAsStrings(acls) {
		entries := maps.Clone(acls[pattern])
		maps.DeleteFunc(entries, func(a aclEntry, _ bool) bool { return principal != "" && a.principal != principal })
		if len(entries) > 0 {
			fmt.Fprintf(t.e.Out, "Current ACLs for resource `%v`:\n%v\n", pattern, entries)
		}
	}
}

func (t *aclTool) add(ctx context.Context, acls aclsByResourcePattern) error {
	for _, p := range keysSortedAsStrings(acls) {
		existing, err := t.fetchMatchingACLs(ctx, p)
		if err != nil {
			return err
		}
		req, added := kmsg.NewPtrCreateACLsRequest(), aclEntries{}
		for _, a := range keysSortedAsStrings(acls[p]) {
			if existing[p][a] {
				fmt.Fprintf(t.e.Out, "Acl (pattern=%v, entry=%v) already exists.\n", p, a)
				continue
			}
			added[a] = true
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: p.resource, ResourceName: p.name, ResourcePatternType: p.patternType,
				Principal: a.principal, Host: a.host, Operation: a.operation, PermissionType: a.permission,
			})
		}
		if len(added) == 0 {
			continue
		}
		fmt.Fprintf(t.e.Out, "Adding ACLs for resource `%v`: \n %v\n", p, added)
		resp, err := client.SendRequest[*kmsg.CreateACLsResponse](ctx, t.cl, req)
		if err != nil {
			return err
		}
		for _, r := range resp.Results {
			if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove deletes the given ACLs. If no ACLs are listed for a resource pattern, it deletes all ACLs
// that match the pattern.
func (t *aclTool) remove(ctx context.Context, acls aclsByResourcePattern) error {
	for _, p := range keysSortedAsStrings(acls) {
		req := kmsg.NewPtrDeleteACLsRequest()
		f := kmsg.DeleteACLsRequestFilter{
			ResourceType: p.resource, ResourceName: &p.name, ResourcePatternType: p.patternType,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		}
		change := fmt.Sprintf("remove ACLs: \n %v from", acls[p])
		if len(acls[p]) == 0 {
			change, req.Filters = "delete all ACLs for", append(req.Filters, f)
		}
		for a := range acls[p] {
			f.Principal, f.Host, f.Operation, f.PermissionType = &a.principal, &a.host, a.operation, a.permission
			req.Filters = append(req.Filters, f)
		}
		if !t.o.has("force") {
			fmt.Fprintf(t.e.Out, "Are you sure you want to %s resource filter `%v`? (y/n)\n", change, p)
			if !t.answers.Scan() || t.answers.Err() != nil {
				return cmp.Or(t.answers.Err(), errors.New("standard input has no answer; use --force in scripts"))
			}
			if !strings.EqualFold(strings.TrimSpace(t.answers.Text()), "y") {
				continue
			}
		}
		resp, err := client.SendRequest[*kmsg.DeleteACLsResponse](ctx, t.cl, req)
		if err != nil {
			return err
		}
		for _, r := range resp.Results {
			err = errors.Join(err, client.ErrorFromCode(r.ErrorCode, r.ErrorMessage))
			for _, m := range r.MatchingACLs {
				err = errors.Join(err, client.ErrorFromCode(m.ErrorCode, m.ErrorMessage))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

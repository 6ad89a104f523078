package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const aclsURL = ui.Root + "acls"

type aclRow struct {
	kmsg.DescribeACLsResponseResourceACL

	resource   *kmsg.DescribeACLsResponseResource
	searchText string
}

func aclsPage(v *userRequest) (ui.Page, error) {
	resp, err := client.SendRequest[*kmsg.DescribeACLsResponse](v.ctx, v.kafka, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	switch {
	case err != nil:
		return ui.Page{}, err
	case resp.ErrorCode == kerr.SecurityDisabled.Code:
		return ui.Page{Title: "ACLs", Content: g.Group{ui.EmptyState("ACLs are disabled, so all clients have full access. Set authorizer.class.name to enable them.")}}, nil
	case resp.ErrorCode != 0:
		return ui.Page{}, client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	}
	var all []aclRow
	for i, r := range resp.Resources {
		for _, a := range r.ACLs {
			if wanted := v.formValue("principal"); wanted != "" && a.Principal != wanted && a.Principal != "User:*" {
				continue
			}
			all = append(all, aclRow{a, &resp.Resources[i], fmt.Sprintln(a.Principal, r.ResourceType, r.ResourceName, r.ResourcePatternType, a.Operation, a.PermissionType, a.Host)})
		}
	}
	all = filterAndSortByName(v, all, func(a aclRow) string { return a.searchText })
	shown, pageLinks := paginate(v, all)
	table := ui.NewTable("ACLs", "No ACLs found.", v.addActionColumnUnlessReadOnly("Principal", "Permission", "Operation", "Resource", "Name", "Pattern", "Host")...)
	lower := func(s fmt.Stringer) string { return strings.ToLower(s.String()) }
	for _, a := range shown {
		permission, operation := lower(a.PermissionType), lower(a.Operation)
		kind, name, pattern := lower(a.resource.ResourceType), a.resource.ResourceName, lower(a.resource.ResourcePatternType)
		url := formActionURL("delete-acl", "principal", a.Principal, "permission", permission, "operation", operation, "type", kind, "name", name, "pattern", pattern, "host", a.Host)
		warning := h.P(ui.TruncatedText(fmt.Sprintf("This deletes the ACL: %s %s on %s %s for %s.", permission, operation, kind, name, a.Principal)))
		table.AddRow(a.Principal, renderStateBadge(permission), operation, kind, ui.MonospaceText(name), pattern, a.Host,
			v.renderFormUnlessReadOnly(ui.Form{Tone: ui.Bad, Label: "Delete", URL: url, Fields: g.Group{warning}}))
	}
	return ui.Page{
		Title: "ACLs", Badges: renderCountBadge(len(all)), Actions: v.renderFormUnlessReadOnly(newCreateACLForm()),
		Content: g.Group{v.renderSearchBar("Principal or resource", ui.Input("Applies to", "principal", v.formValue("principal"), h.Placeholder("User:alice"))), table, pageLinks},
	}, nil
}

func newCreateACLForm() ui.Form {
	return ui.Form{Tone: ui.Neutral, Label: "Create ACL", URL: formActionURL("create-acl"), Fields: g.Group{
		ui.Input("Principal", "principal", "", h.Required(), h.Placeholder("User:alice")),
		ui.Select("Permission", "permission", "", "allow", "deny"),
		ui.Select("Operation", "operation", "", "read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs",
			"cluster_action", "idempotent_write", "create_tokens", "describe_tokens", "all"),
		ui.Select("Resource", "type", "", "topic", "group", "cluster", "transactional_id", "delegation_token", "user"),
		ui.Input("Name", "name", "", h.Required(), h.Placeholder("A name, * or kafka-cluster")),
		ui.Select("Pattern", "pattern", "", "literal", "prefixed"),
		ui.Input("Host", "host", "*", h.Required()),
	}}
}

func (v *userRequest) parseACL() (kmsg.CreateACLsRequestCreation, error) {
	a := kmsg.CreateACLsRequestCreation{Principal: v.formValue("principal"), ResourceName: v.formValue("name"), Host: v.formValue("host")}
	if err := cmp.Or(
		a.PermissionType.UnmarshalText([]byte(v.formValue("permission"))), a.Operation.UnmarshalText([]byte(v.formValue("operation"))),
		a.ResourceType.UnmarshalText([]byte(v.formValue("type"))), a.ResourcePatternType.UnmarshalText([]byte(v.formValue("pattern"))),
	); err != nil {
		return a, newHTTPError(http.StatusBadRequest, "The ACL is not valid: %v.", err)
	}
	return a, nil
}

// createACL refuses the same ACLs as the command line: those that a broker would store although they can never apply.
func createACL(v *userRequest) (string, error) {
	v.keepFormOnError(newCreateACLForm(), ui.NavLink{Label: "ACLs", URL: aclsURL})
	if err := client.CheckPrincipal(v.formValue("principal")); err != nil {
		return "", newFieldError("principal", "%v.", err)
	}
	typed, err := v.parseACL()
	if err != nil {
		return "", err
	}
	if typed.ResourceType == kmsg.ACLResourceTypeCluster && typed.ResourceName != client.ClusterACLName {
		return "", newFieldError("name", "The name of the cluster in an ACL is %s.", client.ClusterACLName)
	}
	// Begin with a valid ACL and add one field at a time, to learn which field is wrong.
	a, operation := client.ACL{Principal: "User:*", Host: "*", Resource: kmsg.ACLResourceTypeTopic, Name: "*"}, "all"
	var acls []client.ACL
	for _, field := range []struct {
		name string
		add  func()
	}{
		{"principal", func() { a.Principal, a.Deny = typed.Principal, typed.PermissionType == kmsg.ACLPermissionTypeDeny }},
		{"host", func() { a.Host = typed.Host }},
		{"operation", func() { a.Resource, operation = typed.ResourceType, v.formValue("operation") }},
		{"name", func() {
			a.Name, a.Prefix = typed.ResourceName, typed.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed
		}},
	} {
		field.add()
		if acls, err = a.WithOperations([]string{operation}); err != nil {
			return "", newFieldError(field.name, "Nothing was changed, because %v.", err)
		}
	}
	if typed.PermissionType != kmsg.ACLPermissionTypeAllow && !a.Deny {
		return "", newFieldError("permission", "Choose allow or deny.")
	}
	if typed.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral && !a.Prefix {
		return "", newFieldError("pattern", "Choose literal or prefixed.")
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	err = v.kafka.AddACLs(v.ctx, acls)
	if errors.Is(err, client.ErrACLsOff) {
		err = newHTTPError(http.StatusBadRequest, "%v.", client.ErrACLsOff)
	}
	return aclsURL, err
}

func deleteACL(v *userRequest) (string, error) {
	a, err := v.parseACL()
	if err == nil {
		err = v.requireQuorum()
	}
	if err != nil {
		return "", err
	}
	resp, err := client.SendRequest[*kmsg.DeleteACLsResponse](v.ctx, v.kafka, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: a.ResourceType, ResourceName: &a.ResourceName, ResourcePatternType: a.ResourcePatternType,
		Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
	}}})
	if err != nil {
		return "", err
	}
	result := resp.Results[0]
	if result.ErrorCode == 0 && len(result.MatchingACLs) == 0 {
		return "", newHTTPError(http.StatusNotFound, "This ACL does not exist.")
	}
	return aclsURL, client.ErrorFromCode(result.ErrorCode, result.ErrorMessage)
}

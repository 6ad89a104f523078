package console

import (
	"net/http"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const usersURL = ui.Root + "users"

func usersPage(v *userRequest) (ui.Page, error) {
	// franz-go would ask the broker that the metadata names as the controller, which may be down.
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(v.ctx, v.kafka.Raw.SeedBrokers()[0])
	if err == nil {
		err = client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return ui.Page{}, err
	}
	all := filterAndSortByName(v, resp.Results, func(u kmsg.DescribeUserSCRAMCredentialsResponseResult) string { return u.User })
	shown, pageLinks := paginate(v, all)
	table := ui.NewTable("Users", "No SCRAM users found.", v.addActionColumnUnlessReadOnly("User", "Mechanisms", "Permissions")...)
	for _, u := range shown {
		mechanisms := g.Map(u.CredentialInfos, func(c kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo) g.Node {
			return ui.Badge(ui.Neutral, kadm.ScramMechanism(c.Mechanism).String())
		})
		warning := h.P(ui.TruncatedText("This deletes the user " + u.User + ". Its ACLs, tokens and open connections remain."))
		table.AddRow(u.User, mechanisms,
			ui.Link("ACLs", setQueryParams(aclsURL, "search", "User:"+u.User)),
			v.renderFormUnlessReadOnly(ui.Form{Tone: ui.Bad, Label: "Delete", URL: formActionURL("delete-user", "user", u.User), Fields: g.Group{warning}}))
	}
	return ui.Page{
		Title: "Users", Badges: renderCountBadge(len(all)), Actions: v.renderFormUnlessReadOnly(newUserForm()),
		Content: g.Group{v.renderSearchBar("Name"), table, pageLinks},
	}, nil
}

func newUserForm() ui.Form {
	return ui.Form{Tone: ui.Neutral, Label: "Set user", URL: formActionURL("set-user"), Fields: g.Group{
		ui.MutedText("This creates a user, or changes the password of a user."),
		ui.Input("User", "user", "", h.Required(), h.AutoComplete("off")),
		ui.Input("Password", "password", "", h.Type("password"), h.Required(), h.AutoComplete("new-password")),
	}}
}

func setUserPassword(v *userRequest) (string, error) {
	v.keepFormOnError(newUserForm(), ui.NavLink{Label: "Users", URL: usersURL})
	if v.formValue("password") == "" {
		return "", newFieldError("password", "The password must not be empty.")
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	return usersURL, blameField(v.kafka.SetUserPassword(v.ctx, v.formValue("user"), v.formValue("password")), "user", kerr.UnacceptableCredential)
}

func deleteUser(v *userRequest) (string, error) {
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	found, err := v.kafka.DeleteUser(v.ctx, v.formValue("user"))
	if err == nil && !found {
		err = newHTTPError(http.StatusNotFound, "This user does not exist.")
	}
	return usersURL, err
}

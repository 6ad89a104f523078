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
		table.AddRow(u.User, mechanisms, ui.Link("ACLs", setQueryParams(aclsURL, "principal", "User:"+u.User)),
			v.renderFormUnlessReadOnly(v.newDeleteUserForm(u.User)))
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

func (v *userRequest) newDeleteUserForm(name string) ui.Form {
	return ui.Form{Tone: ui.Bad, Label: "Delete", URL: formActionURL("delete-user", "user", name), Fields: g.Group{
		h.P(ui.TruncatedText("This deletes the user " + name + ", and closes its connections. Its ACLs and tokens remain.")),
		g.If(name == v.user.name, g.Group{
			ui.NoticeBox(ui.Warning, "This is your own user. You will be logged out, and cannot log in again."),
			ui.Input("Type the name of the user", "confirmation", "", h.Required(), h.AutoComplete("off")),
		}),
	}}
}

func deleteUser(v *userRequest) (string, error) {
	if name := v.formValue("user"); name == v.user.name && v.formValue("confirmation") != name {
		v.keepFormOnError(v.newDeleteUserForm(name), ui.NavLink{Label: "Users", URL: usersURL})
		return "", newFieldError("confirmation", "Nothing was deleted, because this is not the name of the user.")
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	found, err := v.kafka.DeleteUser(v.ctx, v.formValue("user"))
	if err == nil && !found {
		err = newHTTPError(http.StatusNotFound, "This user does not exist.")
	}
	return usersURL, err
}

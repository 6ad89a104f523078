package console

import (
	"net/http"

	"github.com/twmb/franz-go/pkg/kadm"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

const usersURL = ui.Root + "users"

func usersPage(v *userRequest) (ui.Page, error) {
	users, err := v.kafka.DescribeUserSCRAMs(v.ctx)
	if err != nil {
		return ui.Page{}, err
	}
	all := filterAndSortByName(v, users.Sorted(), func(u kadm.DescribedUserSCRAM) string { return u.User })
	shown, pageLinks := paginate(v, all)
	table := ui.NewTable("Users", "No SCRAM users found.", v.addActionColumnUnlessReadOnly("User", "Mechanisms", "Rights")...)
	for _, u := range shown {
		table.AddRow(u.User, g.Map(u.CredInfos, func(c kadm.CredInfo) g.Node { return ui.Badge(ui.Neutral, c.Mechanism.String()) }),
			ui.Link("ACLs", setQueryParams(aclsURL, "search", "User:"+u.User)),
			v.renderDialogUnlessReadOnly(ui.Bad, "Delete", formActionURL("delete-user", "user", u.User),
				h.P(ui.TruncatedText("This deletes the user "+u.User+". Its ACLs, tokens and open connections remain."))))
	}
	set := v.renderDialogUnlessReadOnly(ui.Neutral, "Set user", formActionURL("set-user"), ui.MutedText("This creates a user, or changes the password of a user."),
		ui.Input("User", "user", "", h.Required(), h.AutoComplete("off")),
		ui.Input("Password", "password", "", h.Type("password"), h.Required(), h.AutoComplete("new-password")))
	return ui.Page{Title: "Users", Badges: renderCountBadge(len(all)), Actions: set, Content: g.Group{v.renderSearchBar("Name"), table, pageLinks}}, nil
}

func setUserPassword(v *userRequest) (string, error) {
	if v.formValue("password") == "" {
		return "", newHTTPError(http.StatusBadRequest, "The password must not be empty.")
	}
	return usersURL, v.kafka.SetUserPassword(v.ctx, v.formValue("user"), v.formValue("password"))
}

func deleteUser(v *userRequest) (string, error) {
	found, err := v.kafka.DeleteUser(v.ctx, v.formValue("user"))
	if err == nil && !found {
		err = newHTTPError(http.StatusNotFound, "This user does not exist.")
	}
	return usersURL, err
}

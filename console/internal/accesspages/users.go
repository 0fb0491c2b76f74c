package accesspages

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/security/setup"
)

type userList struct {
	Users      ui.List[setup.User] `json:"users"`
	Authorizer bool                `json:"authorizer"` // the broker checks ACLs
}

func (p pages) loadUsers(r *ui.Request) (l userList, err error) {
	_, err = p.withRights(r, func(rights *setup.Rights) error {
		l = userList{ui.Paginate(r, rights.Users(), ui.Listing[setup.User]{
			Text: func(u setup.User) string { return u.Name },
		}), p.authorizer != nil}
		return nil
	})
	return l, err
}

var passwordField = ui.Field{
	Name: "password", Label: "Password", Type: "password",
	Hint: "Leave it empty for a random one, which is shown once.",
}

func (p pages) usersView(r *ui.Request, l userList) ui.View {
	table := ui.Table[setup.User]{
		Label: "Users",
		Empty: ui.Empty("No users", h.P(g.Text("This list has the users with a SCRAM password or "+
			"an ACL. It lacks those that only the broker's settings or a certificate name."))),
		Columns: []ui.Column[setup.User]{
			{Title: "User", Cell: func(u setup.User) g.Node { return ui.Name(u.Name) }},
			{Title: "Login", Cell: login},
			{Title: "ACLs", Numeric: true, Cell: func(u setup.User) g.Node {
				if len(u.Rules) == 0 {
					return ui.Number(0)
				}
				return h.A(h.Href(ui.URL(aclsPath, "user", u.Name)),
					g.Text(ui.Count(len(u.Rules), "rule")))
			}},
			{Cell: func(u setup.User) g.Node { return userActions(r, u) }},
		},
	}
	return ui.View{
		Title: "Access", Lead: g.Text("Who may log in, like the command oncelog user."),
		Actions: r.Dialog(usersPath+"/add", "Add user",
			ui.Field{Name: "name", Label: "Name", Required: true}, passwordField),
		Body: g.Group{tabs(r), p.openNotice(), table.Paged(r, l.Users)},
	}
}

func login(u setup.User) g.Node {
	how := ui.Muted("no password")
	if u.Name == "*" {
		how = ui.Muted("every user")
	} else if u.HasPassword {
		how = h.Span(g.Text("password"))
	}
	return ui.Row(how, g.If(u.Super, ui.Badge(ui.Info, "super user")))
}

func userActions(r *ui.Request, u setup.User) g.Node {
	allowed := slices.ContainsFunc(u.Rules, func(rule string) bool {
		return strings.HasPrefix(strings.TrimPrefix(rule, "ACL: "), "allow")
	})
	password := passwordField
	password.Label = fmt.Sprintf("New password of %.80q", u.Name)
	return g.If(!u.Super, ui.Row(
		g.If(u.HasPassword, r.Dialog(ui.URL(usersPath+"/passwd", "name", u.Name), "Change password",
			password)),
		g.If((u.HasPassword || allowed) && "User:"+u.Name != r.Caller.Principal,
			r.Confirm(ui.URL(usersPath+"/remove", "name", u.Name), "Remove user", fmt.Sprintf(
				"Remove the password and the rights of %.255s? Rules that deny stay, and open "+
					"connections keep only the rights that every user has.", u.Name)))))
}

// checkNotSuper keeps the console from breaking the logins of nodes and of local commands.
func checkNotSuper(rights *setup.Rights, name string) error {
	for _, u := range rights.Users() {
		if u.Super && u.Name == name {
			return ui.Errorf(http.StatusConflict, "%s is a super user, as whom nodes and local "+
				`commands may log in: use "oncelog user" on the broker's machine`, name)
		}
	}
	return nil
}

func userName(r *ui.Request) string {
	return strings.TrimPrefix(strings.TrimSpace(r.Param("name")), "User:")
}

func (p pages) setPassword(
	set func(r *setup.Rights, ctx context.Context, user, password string) error,
) func(*ui.Request) (ui.Done, error) {
	return func(r *ui.Request) (ui.Done, error) {
		if r.HTTP.URL.Query().Has("password") {
			return ui.Done{}, ui.Errorf(http.StatusBadRequest,
				"send the password in the request's body, because addresses end up in logs")
		}
		name := userName(r)
		password := r.Param("password")
		done := ui.Done{Message: fmt.Sprintf("The password of %.255s is set.", name)}
		if password == "" {
			password = rand.Text()
			done.Message += " Copy it now: it cannot be shown again."
			done.Secret = password
		}
		_, err := p.withRights(r, func(rights *setup.Rights) error {
			if err := setup.CheckLogin(name, password); err != nil {
				return err
			}
			if err := checkNotSuper(rights, name); err != nil {
				return err
			}
			return set(rights, r.Context(), name, password)
		})
		if err != nil {
			return ui.Done{}, err
		}
		return done, nil
	}
}

func (p pages) removeUser(r *ui.Request) (ui.Done, error) {
	name := strings.TrimPrefix(r.Param("name"), "User:")
	if "User:"+name == r.Caller.Principal {
		return ui.Done{}, ui.Errorf(http.StatusConflict,
			"you are logged in as %s: ask another administrator", name)
	}
	return p.change(r, fmt.Sprintf("The user %.255s is removed.", name),
		func(rights *setup.Rights) error {
			if err := checkNotSuper(rights, name); err != nil {
				return err
			}
			return rights.RemoveUser(r.Context(), name)
		})
}

// change runs an action, and shows what its command would print.
func (p pages) change(
	r *ui.Request, message string, act func(*setup.Rights) error,
) (ui.Done, error) {
	out, err := p.withRights(r, act)
	if err != nil {
		return ui.Done{}, err
	}
	return ui.Done{Message: message, Output: out}, nil
}

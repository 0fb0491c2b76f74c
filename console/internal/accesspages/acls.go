package accesspages

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/security/setup"
)

// maxRuleWords bounds each list of a form, and so the ACLs of one action.
const maxRuleWords = 100

type aclList struct {
	ACLs       ui.List[setup.Entry] `json:"acls"`
	Authorizer bool                 `json:"authorizer"` // the broker checks them
}

func (p pages) loadACLs(r *ui.Request) (aclList, error) {
	type entry = setup.Entry
	var all []entry
	_, err := p.withRights(r, func(rights *setup.Rights) error {
		all = slices.DeleteFunc(rights.Entries(), func(e entry) bool {
			return e.User != cmp.Or(r.Param("user"), e.User)
		})
		return nil
	})
	return aclList{ui.Paginate(r, all, ui.Listing[entry]{
		Text: func(e entry) string { return e.Text }, Default: "user",
		Sorts: map[string]func(a, b entry) int{
			"user":     func(a, b entry) int { return cmp.Compare(a.User, b.User) },
			"resource": func(a, b entry) int { return cmp.Compare(a.Resource, b.Resource) },
		},
	}), p.authorizer != nil}, err
}

// ruleFields are the arguments of the commands, filled in from the page's parameters.
func ruleFields(r *ui.Request) []ui.Field {
	fields := []ui.Field{
		{Name: "user", Label: "User", Placeholder: "alice", Hint: "* is every user."},
		{Name: "actions", Label: "Actions", Placeholder: "read,write",
			Hint: "Any of " + strings.Join(setup.Actions(), ", ") + "."},
		{Name: "resources", Label: "Resources", Placeholder: "orders shop.*",
			Hint: "Topics, group:NAME, transactional-id:NAME or cluster:, with spaces between " +
				"them. A name that ends in * is a prefix."},
		{Name: "from", Label: "From", Placeholder: "Any address",
			Hint: "An IP address, or a range such as 10.0.0.0/8."},
	}
	for i := range fields {
		fields[i].Value = r.Param(fields[i].Name)
		fields[i].Required = fields[i].Name != "from"
	}
	return fields
}

var companionFields = []ui.Field{
	{Name: "groups", Label: "Groups to read as", Placeholder: "USER USER-*"},
	{Name: "transactionalIds", Label: "Transactional ids to write as", Placeholder: "USER USER-*"},
}

func (p pages) aclsView(r *ui.Request, l aclList) ui.View {
	type entry = setup.Entry
	view := ui.View{Title: "Access", Lead: g.Text("Who may do what. A deny overrides any allow.")}
	if p.authorizer == nil {
		view.Body = g.Group{tabs(r), p.openNotice()}
		return view
	}
	if user := r.Param("user"); user != "" {
		view.Lead = g.Group{g.Text("The rules that name "), ui.Name(user), g.Text(". "),
			h.A(h.Href(aclsPath), g.Text("Show all rules"))}
	}
	full := slices.Concat(ruleFields(r), companionFields)
	view.Actions = g.Group{
		r.Dialog(aclsPath+"/allow", "Allow", full...),
		r.Dialog(aclsPath+"/deny", "Deny", ruleFields(r)...),
		r.Confirm(aclsPath+"/revoke", "Revoke", "This takes effect on open connections. The "+
			"default groups and transactional ids go with the user's last topic.",
			append(slices.Clip(full),
				ui.Field{Name: "deny", Type: "checkbox", Label: "Undo a deny instead"})...),
	}
	view.Body = g.Group{tabs(r), ui.Table[entry]{
		Label: "Rules",
		Empty: ui.Empty("No rules", h.P(g.Text("Allow grants a user a right."))),
		Columns: []ui.Column[entry]{
			{Title: "Rule", Cell: func(e entry) g.Node {
				return ui.Badge(map[string]ui.Tone{"allow": ui.Good, "deny": ui.Bad}[e.Permission],
					e.Permission)
			}},
			{Title: "User", Sort: "user", Cell: func(e entry) g.Node { return ui.Name(e.User) }},
			{Title: "Action", Cell: func(e entry) g.Node { return ui.Name(e.Action) }},
			{Title: "Resource", Sort: "resource", Cell: func(e entry) g.Node {
				return ui.Name(e.Resource)
			}},
			{Title: "From", Cell: func(e entry) g.Node {
				if e.From == "*" {
					return ui.Muted("any")
				}
				return ui.Name(e.From)
			}},
			{Cell: func(e entry) g.Node {
				return r.Confirm(ui.URL(aclsPath+"/remove", "name", e.Text), "Remove",
					"Remove only this rule? "+e.Text)
			}},
		},
	}.Paged(r, l.ACLs)}
	return view
}

func ruleOf(r *ui.Request) (setup.Rule, error) {
	actions := strings.Fields(strings.ReplaceAll(r.Param("actions"), ",", " "))
	rule := setup.Rule{
		User: strings.TrimSpace(r.Param("user")), From: strings.TrimSpace(r.Param("from")),
		Actions: strings.Join(actions, ","), Resources: strings.Fields(r.Param("resources")),
		Groups:           strings.Fields(r.Param("groups")),
		TransactionalIDs: strings.Fields(r.Param("transactionalIds")),
	}
	var err error
	switch {
	case len(actions) == 0 || len(rule.Resources) == 0:
		err = errors.New("a rule needs a user, actions and resources, such as alice, read, orders")
	case max(len(actions), len(rule.Resources), len(rule.Groups), len(rule.TransactionalIDs)) >
		maxRuleWords:
		err = errors.New("a list has at most " + ui.Count(maxRuleWords, "name"))
	default:
		err = rule.Check()
	}
	return rule, ui.OrStatus(http.StatusBadRequest, err)
}

func (p pages) changeRule(
	apply func(*setup.Rights, context.Context, setup.Rule) error,
) func(*ui.Request) (ui.Done, error) {
	return func(r *ui.Request) (ui.Done, error) {
		rule, err := ruleOf(r)
		if err != nil {
			return ui.Done{}, err
		}
		return p.change(r, "The rules are changed.",
			func(rights *setup.Rights) error { return apply(rights, r.Context(), rule) })
	}
}

func (p pages) revoke(r *ui.Request) (ui.Done, error) {
	if r.Checked("deny") {
		return p.changeRule((*setup.Rights).RevokeDenial)(r)
	}
	return p.changeRule((*setup.Rights).Revoke)(r)
}

func (p pages) removeACL(r *ui.Request) (ui.Done, error) {
	_, err := p.withRights(r, func(rights *setup.Rights) error {
		return rights.RemoveEntry(r.Context(), r.Param("name"))
	})
	if err != nil {
		return ui.Done{}, err
	}
	return ui.Done{Message: "The rule is removed: " + r.Param("name")}, nil
}

type decision struct {
	Allowed bool   `json:"allowed"`
	Reasons string `json:"reasons"` // "" if nothing was asked

	problem error // with what was entered
}

func (p pages) loadWhy(r *ui.Request) (d decision, err error) {
	d.Allowed = p.authorizer == nil
	if d.Allowed || r.Param("user") == "" {
		return d, nil
	}
	rule, problem := ruleOf(r)
	d.Reasons, err = p.withRights(r, func(rights *setup.Rights) error {
		if problem == nil {
			problem = rights.Why(r.Context(), rule)
		}
		return nil
	})
	d.Allowed = problem == nil
	if !errors.Is(problem, setup.ErrDenied) {
		d.problem = ui.OrStatus(http.StatusBadRequest, problem)
	}
	if r.WantsJSON() {
		err = cmp.Or(err, d.problem)
	}
	return d, err
}

func (p pages) whyView(r *ui.Request, d decision) ui.View {
	fields := ruleFields(r)
	fields[1].Placeholder = "read"
	fields[2].Placeholder = "orders group:billing"
	for i := range fields {
		fields[i].Hint = ""
	}
	body := g.Group{
		tabs(r), p.openNotice(), g.If(p.authorizer != nil, r.Query(whyPath, "Check", fields...)),
	}
	switch {
	case d.problem != nil:
		body = append(body, ui.Notice(ui.Bad, g.Text(ui.Sentence(d.problem.Error()))))
	case d.Reasons != "" && d.Allowed:
		body = append(body, ui.Notice(ui.Good, h.Strong(g.Text("Allowed.")), ui.Pre(d.Reasons)))
	case d.Reasons != "":
		body = append(body, ui.Notice(ui.Bad, h.Strong(g.Text("Denied.")), ui.Pre(d.Reasons)))
	}
	return ui.View{
		Title: "Access", Body: body,
		Lead: g.Text("Which rule allows or denies a request, like the command oncelog why."),
	}
}

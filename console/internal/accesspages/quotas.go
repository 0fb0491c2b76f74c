package accesspages

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

var (
	entityTypes = []ui.Option{
		{Value: "user", Label: "User"}, {Value: "client-id", Label: "Client id"},
		{Value: "ip", Label: "IP address"},
	}
	quotaKeys = []ui.Option{
		{Value: "producer_byte_rate", Label: "Bytes produced per second"},
		{Value: "consumer_byte_rate", Label: "Bytes consumed per second"},
		{Value: "request_percentage", Label: "Percent of a thread's time"},
		{Value: "controller_mutation_rate", Label: "Partitions created or deleted per second"},
		{Value: "connection_creation_rate", Label: "Connections per second, of an IP address"},
	}
)

func loadQuotas(r *ui.Request) (ui.List[survey.Quota], error) {
	all, err := survey.ListQuotas(r.Context(), r.Cluster)
	slices.SortFunc(all, func(a, b survey.Quota) int {
		return cmp.Compare(a.String(), b.String())
	})
	return ui.Paginate(r, all, ui.Listing[survey.Quota]{Text: survey.Quota.String}), err
}

func quotasView(r *ui.Request, l ui.List[survey.Quota]) ui.View {
	type quota = survey.Quota
	var columns []ui.Column[quota]
	var fields []ui.Field
	for _, t := range entityTypes {
		fields = append(fields, ui.Field{Name: t.Value, Label: t.Label})
		columns = append(columns, ui.Column[quota]{Title: t.Label, Cell: func(q quota) g.Node {
			name, ok := q.Entity[t.Value]
			if !ok {
				return ui.Number(-1)
			}
			if name != nil {
				return ui.Name(*name)
			}
			return ui.Badge(ui.Plain, "each")
		}})
	}
	fields[2].Hint = "Name a user, a client id, both, or only an address. " +
		"* is each one without a quota of its own."
	columns = append(columns,
		ui.Column[quota]{Title: "Quota", Cell: func(q quota) g.Node { return ui.Name(q.Key) }},
		ui.Column[quota]{Title: "Limit", Numeric: true, Cell: limit},
		ui.Column[quota]{Cell: func(q quota) g.Node {
			return r.Confirm(ui.URL(quotasPath+"/remove", "name", q.String()), "Remove",
				"Remove the "+q.String()+"? A less specific quota may then apply.")
		}})
	return ui.View{
		Title: "Access",
		Lead:  g.Text("How much a client may use of each node. Beyond that, it is slowed down."),
		Actions: r.Dialog(quotasPath+"/set", "Set quota", append(fields,
			ui.Field{Name: "key", Label: "Quota", Options: quotaKeys},
			ui.Field{Name: "value", Label: "Limit", Placeholder: "1048576", Required: true})...),
		Body: g.Group{tabs(r), ui.Table[quota]{
			Label: "Quotas", Columns: columns,
			Empty: ui.Empty("No quotas", h.P(g.Text("No client is limited."))),
		}.Paged(r, l)},
	}
}

func limit(q survey.Quota) g.Node {
	number := g.Text(strconv.FormatFloat(q.Value, 'g', -1, 64))
	if q.Key == "request_percentage" {
		return g.Group{number, g.Text("%")}
	}
	if strings.HasSuffix(q.Key, "_byte_rate") && q.Value < 1<<62 {
		return h.Span(h.Title(strconv.FormatInt(int64(q.Value), 10)+" bytes per second"),
			ui.Bytes(int64(q.Value)), g.Text("/s"))
	}
	return g.Group{number, g.Text("/s")}
}

func setQuota(r *ui.Request) (done ui.Done, err error) {
	q := survey.Quota{Entity: map[string]*string{}, Key: r.Param("key")}
	for _, t := range entityTypes {
		name := strings.TrimSpace(r.Param(t.Value))
		if t.Value == "user" {
			name = strings.TrimPrefix(name, "User:")
		}
		if name == "*" {
			q.Entity[t.Value] = nil
		} else if name != "" {
			q.Entity[t.Value] = &name
		}
	}
	q.Value, err = strconv.ParseFloat(strings.TrimSpace(r.Param("value")), 64)
	switch {
	case len(q.Entity) == 0:
		return done, ui.Errorf(http.StatusBadRequest, "name a user, a client id or an IP address")
	case err != nil || q.Value <= 0:
		return done, ui.Errorf(http.StatusBadRequest,
			"the limit must be a positive number without a unit, such as 1048576")
	}
	err = survey.SetQuota(r.Context(), r.Cluster, q)
	if err == nil {
		done.Message = "The " + q.String() + " is set."
	}
	return done, err
}

func removeQuota(r *ui.Request) (done ui.Done, err error) {
	all, err := survey.ListQuotas(r.Context(), r.Cluster)
	i := slices.IndexFunc(all, func(q survey.Quota) bool { return q.String() == r.Param("name") })
	if err != nil || i < 0 {
		return done, cmp.Or(err, ui.Errorf(http.StatusNotFound, "there is no such quota"))
	}
	all[i].Value = 0
	err = survey.SetQuota(r.Context(), r.Cluster, all[i])
	if err == nil {
		done.Message = "The " + all[i].String() + " is removed."
	}
	return done, err
}

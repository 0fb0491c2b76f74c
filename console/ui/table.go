package ui

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// PageSize is the number of entries on one page of a list.
const PageSize = 50

// A Listing says how a list is searched and sorted. Every field is optional.
type Listing[T any] struct {
	Text    func(T) string              // what the parameter q searches in
	Sorts   map[string]func(a, b T) int // by the parameter sort; "-" before it reverses the order
	Default string                      // the sort without that parameter
	Prefix  string                      // of the parameters, if a page has several lists
}

// A List is one page of a longer list.
type List[T any] struct {
	Items   []T `json:"items"`
	Total   int `json:"total"`
	Matches int `json:"matches"` // of the search
	Page    int `json:"page"`    // from 1
	Pages   int `json:"pages"`

	search, sort, prefix string
	searchable           bool
}

// Paginate returns the part of all that the parameters q, sort and page select. Entries that a sort
// finds equal keep their order. It does not modify all.
func Paginate[T any](r *Request, all []T, l Listing[T]) List[T] {
	list := List[T]{
		Total: len(all), prefix: l.Prefix, searchable: l.Text != nil,
		search: strings.TrimSpace(r.Param(l.Prefix + "q")), sort: r.Param(l.Prefix + "sort"),
	}
	wanted := strings.ToLower(list.search)
	var found []int // indexes, which are cheaper to sort than entries
	for i, item := range all {
		if wanted == "" || l.Text == nil ||
			strings.Contains(strings.ToLower(l.Text(item)), wanted) {
			found = append(found, i)
		}
	}
	if l.Sorts[strings.TrimPrefix(list.sort, "-")] == nil {
		list.sort = l.Default
	}
	if key, reversed := strings.CutPrefix(list.sort, "-"); l.Sorts[key] != nil {
		compare := l.Sorts[key]
		slices.SortFunc(found, func(a, b int) int {
			if reversed {
				return cmp.Or(compare(all[b], all[a]), a-b)
			}
			return cmp.Or(compare(all[a], all[b]), a-b)
		})
	}
	list.Matches = len(found)
	list.Pages = max((len(found)+PageSize-1)/PageSize, 1)
	page, _ := strconv.Atoi(r.Param(l.Prefix + "page"))
	list.Page = min(max(page, 1), list.Pages)
	list.Items = []T{}
	for _, i := range found[(list.Page-1)*PageSize : min(list.Page*PageSize, len(found))] {
		list.Items = append(list.Items, all[i])
	}
	return list
}

// A Table shows entries in rows.
type Table[T any] struct {
	Label   string // a plural noun, unique in the page
	Columns []Column[T]
	Empty   g.Node // shown instead if there are no entries at all
}

// A Column is one column of a Table.
type Column[T any] struct {
	Title   string // "" for a column of buttons
	Cell    func(T) g.Node
	Numeric bool   // aligned right, and sorted largest first
	Sort    string // a key of the Listing's Sorts
}

// Of shows all rows.
func (t Table[T]) Of(rows []T) g.Node {
	return t.render(rows, func(c Column[T]) g.Node { return g.Text(c.Title) })
}

func (t Table[T]) render(rows []T, title func(Column[T]) g.Node) g.Node {
	if len(rows) == 0 {
		if t.Empty == nil {
			return Empty("None")
		}
		return t.Empty
	}
	numeric := h.Class("number")
	head := g.Map(t.Columns, func(c Column[T]) g.Node {
		if c.Title == "" {
			return h.Th(h.Span(h.Class("unseen"), g.Text("Actions")))
		}
		return h.Th(g.If(c.Numeric, numeric), title(c))
	})
	body := g.Map(rows, func(row T) g.Node {
		return h.Tr(g.Map(t.Columns, func(c Column[T]) g.Node {
			return h.Td(g.If(c.Numeric || c.Title == "", numeric), c.Cell(row))
		}))
	})
	// The region takes the focus, so that a keyboard can scroll a wide table.
	return h.Div(h.Class("table"), h.Role("region"), h.Aria("label", t.Label), h.TabIndex("0"),
		h.Table(h.THead(h.Tr(head)), h.TBody(body)))
}

// Paged shows one page of a list, with its search, its sorting and links to the other pages.
func (t Table[T]) Paged(r *Request, l List[T]) g.Node {
	if l.Total == 0 {
		return t.Of(nil)
	}
	q := l.prefix + "q"
	page := l.prefix + "page"
	t.Empty = Empty("Nothing matches this search",
		h.P(h.A(h.Href(r.With(q, "", page, "")), g.Text("Show all"))))
	var search g.Node
	if l.searchable {
		noun, _, _ := strings.Cut(strings.ToLower(t.Label), " of ")
		search = r.Query(r.With(page, ""), "Search", Field{
			Name: q, Label: "Search " + strings.ToLower(t.Label), Type: "search", Value: l.search,
			Placeholder: "Search " + noun,
		})
	}
	return g.Group{
		g.If(l.searchable || l.Pages > 1, h.Div(h.Class("toolbar"), search, Muted(l.extent()))),
		t.render(l.Items, func(c Column[T]) g.Node { return l.sortLink(r, c) }),
		g.If(l.Pages > 1, l.pager(r, t.Label)),
	}
}

func (l List[T]) extent() string {
	matches := grouped(int64(l.Matches))
	if l.Pages > 1 {
		first := int64(l.Page-1) * PageSize
		matches = grouped(first+1) + "–" + grouped(first+int64(len(l.Items))) + " of " + matches
	}
	if l.Matches < l.Total {
		return matches + " found among " + grouped(int64(l.Total))
	}
	if l.Pages == 1 {
		return matches + " in all"
	}
	return matches
}

func (l List[T]) sortLink(r *Request, c Column[T]) g.Node {
	if c.Sort == "" {
		return g.Text(c.Title)
	}
	next := c.Sort
	order := ""
	switch {
	case l.sort == c.Sort:
		next = "-" + c.Sort
		order = "ascending"
	case l.sort == "-"+c.Sort:
		order = "descending"
	case c.Numeric:
		next = "-" + c.Sort
	}
	return g.Group{
		g.If(order != "", h.Aria("sort", order)),
		h.A(h.Href(r.With(l.prefix+"sort", next, l.prefix+"page", "")), g.Text(c.Title)),
	}
}

func (l List[T]) pager(r *Request, label string) g.Node {
	step := func(text string, page int) g.Node {
		if page == l.Page || page < 1 || page > l.Pages {
			return h.A(h.Class("button"), h.Role("link"), h.Aria("disabled", "true"), g.Text(text))
		}
		return Button(r.With(l.prefix+"page", strconv.Itoa(page)), text)
	}
	return h.Nav(h.Class("pager"), h.Aria("label", "Pages of "+strings.ToLower(label)),
		step("First", 1), step("Previous", l.Page-1),
		Muted(grouped(int64(l.Page))+" of "+grouped(int64(l.Pages))),
		step("Next", l.Page+1), step("Last", l.Pages))
}

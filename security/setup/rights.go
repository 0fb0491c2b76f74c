package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/security"
)

// ErrDenied is the result of [Rights.Why] if it has printed a refusal.
var ErrDenied = errors.New("denied")

// Rights changes and explains the users and ACLs of a broker. It is owned by one goroutine.
type Rights struct {
	store      Store
	out        io.Writer
	authorizer *security.Authorizer // nil if the broker's settings are unknown
	users      []string
	acls       *security.ACLSet
}

// ReadRights reads the users and ACLs of a store. The methods of the result report to out.
// authorizer is nil if the broker's settings are unknown.
func ReadRights(
	ctx context.Context, s Store, authorizer *security.Authorizer, out io.Writer,
) (*Rights, error) {
	users, err := s.Users(ctx)
	if err != nil {
		return nil, err
	}
	r := &Rights{s, out, authorizer, users, new(security.ACLSet)}
	acls, err := s.ACLs(ctx)
	for _, a := range acls {
		if a.Defined() {
			r.acls = r.acls.With(a)
		}
	}
	return r, err
}

func (r *Rights) printf(format string, args ...any) { fmt.Fprintf(r.out, format+"\n", args...) }

// of returns the ACLs of a user for which keep is true.
func (r *Rights) of(user string, keep func(security.ACL) bool) (acls []security.ACL) {
	who := principal(user)
	for a := range r.acls.All() {
		if a.Principal == who && keep(a) {
			acls = append(acls, a)
		}
	}
	return acls
}

var (
	loginName     = regexp.MustCompile(`^\w[\w.@+-]*$`)
	loginPassword = regexp.MustCompile(`^[!-~]([ -~]*[!-~])?$`)
)

// CheckLogin rejects a name or password that some clients or their files cannot represent.
func CheckLogin(user, password string) error {
	switch {
	case principal(user) == security.Anonymous:
		return errors.New("ANONYMOUS stands for clients that do not log in")
	case !loginName.MatchString(user) || len(user) > 200:
		return fmt.Errorf("%q: a name consists of letters, digits and . _ - + @", user)
	case !loginPassword.MatchString(password) || len(password) > 256:
		return errors.New("a password is 1 to 256 printable ASCII characters, " +
			"without a space at either end")
	}
	return nil
}

// AddUser creates a user.
func (r *Rights) AddUser(ctx context.Context, user, password string) error {
	if slices.Contains(r.users, user) {
		return fmt.Errorf(`%s exists: change the password with "oncelog user passwd %[1]s"`, user)
	}
	return r.store.SetPassword(ctx, user, password)
}

// SetPassword changes the password of a user.
func (r *Rights) SetPassword(ctx context.Context, user, password string) error {
	if !slices.Contains(r.users, user) {
		return r.unknown(user)
	}
	return r.store.SetPassword(ctx, user, password)
}

func (r *Rights) unknown(user string) error {
	var names []string
	for _, name := range r.users {
		names = append(names, quote(name))
	}
	return fmt.Errorf("no user %s has a password here%s", quote(user), spelling.Hint(user, names))
}

// RemoveUser removes a user's password and rights. Open connections outlive the password, so the
// denials stay.
func (r *Rights) RemoveUser(ctx context.Context, user string) error {
	acls := r.of(user, func(a security.ACL) bool { return a.Permission == allow })
	if acls == nil && !slices.Contains(r.users, user) {
		return r.unknown(user)
	}
	if err := r.remove(ctx, acls); err != nil {
		return err
	}
	if err := r.store.DeleteUser(ctx, user); err != nil {
		return err
	}
	r.printf("Removed %s.", quote(user))
	return nil
}

// A User is a principal that has a password or a right.
type User struct {
	Name        string   `json:"name"` // "*" is every user
	Super       bool     `json:"super"`
	HasPassword bool     `json:"hasPassword"`
	Rules       []string `json:"rules"` // the commands that create its ACLs

	principal string
}

// Users returns the users, sorted by principal.
func (r *Rights) Users() []User {
	supers := cmp.Or(r.authorizer, new(security.Authorizer)).SuperUsers
	principals := slices.Clone(supers)
	rules := map[string][]string{}
	for _, user := range r.users {
		principals = append(principals, "User:"+user)
	}
	for a := range r.acls.All() {
		principals = append(principals, a.Principal)
		rules[a.Principal] = append(rules[a.Principal], FormatACL(a))
	}
	users := []User{}
	for _, p := range sortedSet(principals) {
		users = append(users, User{
			Name: userOf(p), Super: slices.Contains(supers, p), principal: p,
			HasPassword: slices.Contains(r.users, userOf(p)),
			Rules:       append([]string{}, rules[p]...),
		})
	}
	return users
}

// List prints the users with their rules.
func (r *Rights) List() {
	for _, u := range r.Users() {
		note := ""
		switch {
		case u.Super:
			note = " (super user)"
		case u.principal == security.AnyUser:
			note = " (every user)"
		case !u.HasPassword:
			note = " (no password)"
		}
		r.printf("%s", strings.Join(append([]string{quote(u.Name) + note}, u.Rules...), "\n    "))
	}
}

// Allow grants a rule and the companion rights that it needs.
func (r *Rights) Allow(ctx context.Context, rule Rule) error { return r.add(ctx, rule, allow) }

// Deny forbids exactly what a rule names.
func (r *Rights) Deny(ctx context.Context, rule Rule) error { return r.add(ctx, rule, deny) }

func (r *Rights) add(ctx context.Context, rule Rule, permission kmsg.ACLPermissionType) error {
	named, err := rule.acls(permission)
	if err != nil {
		return err
	}
	acls := withImplied(named)
	hints := ""
	for _, c := range companions {
		if c.ownNames(named) != nil {
			hints += fmt.Sprintf("%s. For one not named %s or %[2]s-*, add --%s NAME.\n",
				c.need, prose.Visible(userOf(rule.User)), word(c.kind))
		}
	}
	if err := r.store.CreateACLs(ctx, acls); err != nil {
		return err
	}
	for _, a := range acls {
		mark := "+"
		if r.acls.Contains(a) {
			mark = "="
		}
		r.acls = r.acls.With(a)
		r.printf("%s %s", mark, FormatACL(a))
	}
	fmt.Fprint(r.out, hints)
	r.noteOverruled(named, permission)
	r.noteUnknown(rule.User)
	return nil
}

// Revoke undoes Allow. Revoking the last topic also revokes the default groups and ids.
func (r *Rights) Revoke(ctx context.Context, rule Rule) error { return r.revoke(ctx, rule, allow) }

// RevokeDenial undoes Deny.
func (r *Rights) RevokeDenial(ctx context.Context, rule Rule) error {
	return r.revoke(ctx, rule, deny)
}

func (r *Rights) revoke(ctx context.Context, rule Rule, permission kmsg.ACLPermissionType) error {
	named, err := rule.acls(permission)
	if err != nil {
		return err
	}
	wanted := withCreation(named)
	matches := func(a security.ACL) bool {
		return slices.ContainsFunc(wanted, func(w security.ACL) bool {
			w.Host = cmp.Or(rule.From, a.Host)
			if w.Operation == kmsg.ACLOperationAll {
				w.Operation = a.Operation
			}
			return w == a
		})
	}
	found := r.of(rule.User, matches) != nil
	for _, c := range companions {
		stays := func(a security.ACL) bool { return c.neededBy(a) && !matches(a) }
		if found && r.of(rule.User, stays) == nil {
			wanted = append(wanted, c.ownNames(named)...)
		}
	}
	if err := r.remove(ctx, r.of(rule.User, matches)); err != nil {
		return err
	}
	if permission == allow {
		r.noteOverruled(named, deny)
	}
	denial := named[0]
	denial.Permission = deny
	if !found && r.acls.Contains(denial) {
		return fmt.Errorf(`to undo "%s", add --deny`, FormatACL(denial))
	}
	if !found {
		return fmt.Errorf(`there is no rule "%s": see "oncelog user list"`, FormatACL(named[0]))
	}
	return nil
}

func (r *Rights) remove(ctx context.Context, acls []security.ACL) error {
	if acls == nil {
		return nil
	}
	if err := r.store.DeleteACLs(ctx, acls); err != nil {
		return err
	}
	for _, a := range acls {
		r.acls = r.acls.Without(a)
		r.printf("- %s", FormatACL(a))
	}
	return nil
}

// noteOverruled explains the requests whose outcome is not the intended one.
func (r *Rights) noteOverruled(requests []security.ACL, intended kmsg.ACLPermissionType) {
	for _, a := range requests {
		if allowed, sentence := r.decide(a); allowed != (intended == allow) {
			r.printf("But %s", sentence)
		}
	}
}

func (r *Rights) noteUnknown(user string) {
	if p := principal(user); p != security.AnyUser && p != security.Anonymous &&
		!slices.Contains(r.users, userOf(p)) {
		r.printf("Note: %v", r.unknown(userOf(p)))
	}
}

// decide authorizes the request that a describes, as the broker would.
func (r *Rights) decide(a security.ACL) (allowed bool, sentence string) {
	address, _, _ := strings.Cut(a.Host, "/")
	who := security.Subject{Principal: a.Principal}
	resource := a.Resource
	who.Addr, _ = netip.ParseAddr(address)
	if a.Pattern == prefixed {
		resource.Name += "*" // a name that matches the prefix and no longer pattern
	}
	d := cmp.Or(r.authorizer, new(security.Authorizer)).Authorize(r.acls, who,
		a.Operation, resource)
	verb := "may not"
	reason := "because no rule allows it."
	if d.Allowed {
		verb = "may"
	}
	switch d.Reason {
	case security.SuperUser:
		reason = "as a super user, whom no rule restricts."
	case security.MatchingACL:
		reason = "by the rule: " + FormatACL(*d.ACL)
	case security.NoACL:
		reason = fmt.Sprintf("by default: no rule covers it, and "+
			"allow.everyone.if.no.acl.found is %t.", d.Allowed)
	}
	return d.Allowed, fmt.Sprintf("%s %s %s, %s",
		quote(userOf(a.Principal)), verb, formatAction(a), reason)
}

// A Verdict is the outcome of the requests that a rule names.
type Verdict struct {
	Allowed   bool       `json:"allowed"` // all of them
	Decisions []Decision `json:"decisions"`

	requests []security.ACL // in the order of Decisions
}

// A Decision is the outcome of one request.
type Decision struct {
	Action   string `json:"action"`
	Resource string `json:"resource"`
	Allowed  bool   `json:"allowed"`
	Reason   string `json:"reason"` // a sentence
}

// Decide authorizes each request that rule names, as the broker would.
func (r *Rights) Decide(rule Rule) (v Verdict, err error) {
	v.requests, err = rule.acls(allow)
	if err != nil {
		return v, err
	}
	v.Allowed = true
	for _, a := range v.requests {
		if strings.Contains(rule.From, "/") || a.Pattern == prefixed ||
			a.Resource.Name == security.Wildcard || a.Operation == kmsg.ACLOperationAll {
			return v, errors.New(
				`ask about single requests: no *, no "all" and no range of addresses`)
		}
		d := Decision{Action: word(security.OperationName(a.Operation)), Resource: resourceWord(a)}
		d.Allowed, d.Reason = r.decide(a)
		v.Allowed = v.Allowed && d.Allowed
		v.Decisions = append(v.Decisions, d)
	}
	return v, nil
}

// Why prints which rule decides each request that rule names. It returns ErrDenied unless all are
// allowed.
func (r *Rights) Why(_ context.Context, rule Rule) error {
	v, err := r.Decide(rule)
	if err != nil {
		return err
	}
	for i, request := range v.requests {
		r.printf("%s", v.Decisions[i].Reason)
		for _, a := range r.applying(rule.User, func(a security.ACL) bool {
			return rule.From == "" && a.Host != security.Wildcard &&
				a.Resource.Type == request.Resource.Type && a.Covers(request.Resource.Name)
		}) {
			r.printf("    Not counted without --from: %s", FormatACL(a))
		}
	}
	if v.Allowed {
		r.noteCompanions(rule.User, v.requests)
	} else {
		err = ErrDenied
	}
	r.noteUnknown(rule.User)
	if r.authorizer == nil {
		r.printf("Note: this assumes no super users and the default; a broker reveals neither. " +
			"Pass its --config.")
	}
	return err
}

// applying is like of, but includes the ACLs for every user.
func (r *Rights) applying(user string, keep func(security.ACL) bool) []security.ACL {
	return append(r.of(user, keep), r.of(security.AnyUser, keep)...)
}

func (r *Rights) noteCompanions(user string, requests []security.ACL) {
	if r.authorizer != nil && slices.Contains(r.authorizer.SuperUsers, principal(user)) {
		return
	}
	for _, c := range companions {
		var names []string
		for _, a := range r.applying(user, func(a security.ACL) bool {
			return c.allowedOn(c.kind, a)
		}) {
			names = append(names, formatResource(a))
		}
		if c.ownNames(requests) != nil {
			r.printf("%s. Rules allow %s; check one with --%s NAME.",
				c.need, cmp.Or(strings.Join(names, ", "), "none"), word(c.kind))
		}
	}
}

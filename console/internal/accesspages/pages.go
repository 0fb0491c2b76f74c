package accesspages

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/internal/admin"
	"oncelog/security"
	"oncelog/security/setup"
)

const (
	usersPath  = "/ui/access"
	aclsPath   = "/ui/access/acls"
	whyPath    = "/ui/access/why"
	quotasPath = "/ui/access/quotas"
)

type pages struct {
	authorizer *security.Authorizer // nil if the broker has none
}

// Register adds the pages. authorizer has the broker's settings, or is nil if it checks no ACLs.
func Register(s *ui.Site, authorizer *security.Authorizer) {
	p := pages{authorizer}
	ui.Get(s, usersPath, p.loadUsers, p.usersView)
	ui.Post(s, usersPath+"/add", p.setPassword((*setup.Rights).AddUser))
	ui.Post(s, usersPath+"/passwd", p.setPassword((*setup.Rights).SetPassword))
	ui.Post(s, usersPath+"/remove", p.removeUser)
	ui.Get(s, aclsPath, p.loadACLs, p.aclsView)
	ui.Post(s, aclsPath+"/allow", p.changeRule((*setup.Rights).Allow))
	ui.Post(s, aclsPath+"/deny", p.changeRule((*setup.Rights).Deny))
	ui.Post(s, aclsPath+"/revoke", p.revoke)
	ui.Post(s, aclsPath+"/remove", p.removeACL)
	ui.Get(s, whyPath, p.loadWhy, p.whyView)
	ui.Get(s, quotasPath, loadQuotas, quotasView)
	ui.Post(s, quotasPath+"/set", setQuota)
	ui.Post(s, quotasPath+"/remove", removeQuota)
}

func tabs(r *ui.Request) g.Node {
	return r.Tabs(ui.Tab{Label: "Users", URL: usersPath}, ui.Tab{Label: "ACLs", URL: aclsPath},
		ui.Tab{Label: "Check a right", URL: whyPath}, ui.Tab{Label: "Quotas", URL: quotasPath})
}

// openNotice warns that the broker checks no rights, if that is so.
func (p pages) openNotice() g.Node {
	return g.If(p.authorizer == nil, ui.Notice(ui.Warn,
		h.P(h.Strong(g.Text("This broker has no authorizer.")), g.Text(" Whoever can connect may "+
			"do everything, and passwords count only on listeners with SASL. To turn on TLS, "+
			"logins and ACLs, run this on the broker's machine:")),
		ui.Command("oncelog secure")))
}

// withRights calls use with the users and ACLs that the caller may see, and returns what it prints.
func (p pages) withRights(r *ui.Request, use func(*setup.Rights) error) (string, error) {
	s := &store{Admin: admin.Over(r.Cluster), authorizer: p.authorizer}
	s.caller = security.Subject{Principal: r.Caller.Principal, Addr: r.Caller.Source}
	defer s.Close()
	// Kafka's APIs do not reveal the super users, so only an administrator sees them here.
	var settings *security.Authorizer
	err := s.load(r.Context())
	if p.authorizer != nil && s.may(s.acls, kmsg.ACLOperationAlter) {
		settings = p.authorizer
	}
	var out strings.Builder
	var rights *setup.Rights
	if err == nil {
		rights, err = setup.ReadRights(r.Context(), s, settings, &out)
	}
	if err == nil {
		err = use(rights)
	}
	if err != nil {
		err = ui.OrStatus(http.StatusBadRequest, reworded{err})
	}
	return forForms.Replace(out.String()), err
}

// forForms rewords the advice of package setup, which names the flags of commands.
var forForms = strings.NewReplacer(" Pass its --config.", "",
	"--group NAME", "the resource group:NAME", "add --deny", `choose "Undo a deny instead"`,
	"--transactional-id NAME", "the resource transactional-id:NAME")

type reworded struct{ error }

func (e reworded) Error() string { return forForms.Replace(e.error.Error()) }
func (e reworded) Unwrap() error { return e.error }

// A store is the cluster's users and ACLs. It refuses changes that would lock out its caller.
type store struct {
	admin.Admin
	authorizer *security.Authorizer
	caller     security.Subject
	acls       *security.ACLSet
	list       []security.ACL
}

func (s *store) load(ctx context.Context) (err error) {
	s.acls = new(security.ACLSet)
	s.list, err = s.Admin.ACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	for _, a := range s.list {
		if a.Defined() {
			s.acls = s.acls.With(a)
		}
	}
	return err
}

func (s *store) ACLs(context.Context) ([]security.ACL, error) { return s.list, nil }

func (s *store) may(acls *security.ACLSet, op kmsg.ACLOperation) bool {
	cluster := security.Resource{Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName}
	return s.authorizer == nil || s.authorizer.Authorize(acls, s.caller, op, cluster).Allowed
}

// check returns an error if the caller administers the cluster now, and would not after a change.
func (s *store) check(
	acls []security.ACL, change func(*security.ACLSet, security.ACL) *security.ACLSet,
) error {
	after := s.acls
	for _, a := range acls {
		after = change(after, a)
	}
	if s.may(s.acls, kmsg.ACLOperationAlter) &&
		!(s.may(after, kmsg.ACLOperationAlter) && s.may(after, kmsg.ACLOperationDescribe)) {
		return ui.Errorf(http.StatusConflict, "nothing was changed, because %s would lose the "+
			"right to describe or alter the cluster, and could not undo this: allow yourself "+
			"that first, or ask another administrator", s.caller.Principal)
	}
	return nil
}

func (s *store) CreateACLs(ctx context.Context, acls []security.ACL) error {
	if err := s.check(acls, (*security.ACLSet).With); err != nil {
		return err
	}
	return s.Admin.CreateACLs(ctx, acls)
}

func (s *store) DeleteACLs(ctx context.Context, acls []security.ACL) error {
	if err := s.check(acls, (*security.ACLSet).Without); err != nil {
		return err
	}
	return s.Admin.DeleteACLs(ctx, acls)
}

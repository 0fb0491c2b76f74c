package adminapi

import (
	"context"
	"crypto/sha256"
	"fmt"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

// CheckAccess serves report.OpCheckAccess. Its caller may replace any password and grant any right,
// so the result gives the caller no further access.
func (h *Management) CheckAccess(
	ctx context.Context, r *network.Request, check report.AccessCheck,
) (report.Access, error) {
	if err := h.Barrier(ctx); err != nil {
		return report.Access{}, err
	}
	cfg := h.Config()
	access := report.Access{
		Caller: r.Session.Principal, Address: r.Session.IP.String(),
		Authorizer: cfg.AuthorizerEnabled(), SuperUsers: cfg.SuperUsers(),
		AllowIfNoACL: cfg.Bool("allow.everyone.if.no.acl.found"),
		MaxACLs:      int(cfg.Int("max.acls")),
		Salts:        map[string][]report.Salted{}, Matches: map[string][]int8{},
		Versions: map[string]string{},
	}
	im := h.Image()
	for name, passwords := range check.Users {
		u := im.ScramUser(name)
		if u == nil {
			continue
		}
		for _, mechanism := range []int8{cluster.ScramSHA256, cluster.ScramSHA512} {
			if c, has := u.Credentials[mechanism]; has {
				access.Salts[name] = append(access.Salts[name],
					report.Salted{Mechanism: mechanism, Salt: c.Salt, Iterations: c.Iterations})
			}
		}
		if c, has := u.Credentials[cluster.ScramSHA512]; has {
			access.Versions[name] = fmt.Sprintf("%.8x", sha256.Sum256(c.StoredKey))
		}
		// The limit keeps one request from trying many passwords.
		for _, s := range passwords[:min(len(passwords), len(u.Credentials))] {
			if u.HasSalted(s) {
				access.Matches[name] = append(access.Matches[name], s.Mechanism)
			}
		}
	}
	return access, nil
}

// AuditAccessCheck describes a request of report.OpCheckAccess for the audit log.
func AuditAccessCheck(check report.AccessCheck) control.Audit {
	return control.Audit{Details: []any{"users", len(check.Users), "dryRun", true}}
}

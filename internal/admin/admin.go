package admin

import (
	"context"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/security"
	"oncelog/survey"
)

const adminClientID = "oncelog-admin"

// Admin manages the users, ACLs and nodes of a running cluster. It is owned by one goroutine.
type Admin struct {
	client  *kclient.Client
	cluster *kclient.Cluster
}

// New takes a client's properties. It connects on first use.
func New(values map[string]string) (Admin, error) {
	p := &kclient.Properties{Values: maps.Clone(values)}
	c := kclient.New(p, adminClientID, kclient.QueryTimeout)
	return Admin{c, c.NewCluster()}, p.Err
}

// Over returns an Admin that sends every request through cluster, and so has its rights. It
// opens no socket. Its memory is limited, because it runs inside a broker.
func Over(cluster survey.Cluster) Admin {
	c := kclient.NewInProcess(cluster, adminClientID)
	return Admin{c, c.NewCluster()}
}

// Close closes the connections.
func (a Admin) Close() {
	a.client.Close()
	a.cluster.Close()
	a.client.ClosePipes()
}

// Users returns the names of the SCRAM users.
func (a Admin) Users(ctx context.Context) (names []string, err error) {
	resp, err := new(kmsg.DescribeUserSCRAMCredentialsRequest).RequestWith(ctx, a.client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Results {
		names = append(names, r.User)
	}
	return names, kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// SetPassword creates or replaces a user's credentials for both SCRAM mechanisms.
func (a Admin) SetPassword(ctx context.Context, user, password string) error {
	changes := map[string]*string{}
	for _, mechanism := range kclient.SCRAMMechanisms {
		changes[mechanism] = new("password=" + password)
	}
	return a.client.AlterCredentials(ctx, user, changes)
}

// DeleteUser deletes the SCRAM credentials that a user has.
func (a Admin) DeleteUser(ctx context.Context, user string) error {
	for _, mechanism := range kclient.SCRAMMechanisms {
		err := a.client.AlterCredentials(ctx, user, map[string]*string{mechanism: nil})
		if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
			return err
		}
	}
	return nil
}

// Cluster returns a's cluster for concurrent use. Its requests must end before Close.
func (a Admin) Cluster() *kclient.Cluster { return a.cluster }

// ACLs returns all ACLs, sorted by resource.
func (a Admin) ACLs(ctx context.Context) ([]security.ACL, error) { return a.client.ACLs(ctx) }

// CreateACLs adds ACLs in one request.
func (a Admin) CreateACLs(ctx context.Context, acls []security.ACL) error {
	return a.client.CreateACLs(ctx, acls)
}

// DeleteACLs removes ACLs in one request. An ACL with the permission ANY stands for all ACLs of its
// resource pattern.
func (a Admin) DeleteACLs(ctx context.Context, acls []security.ACL) error {
	return a.client.DeleteACLs(ctx, acls)
}

package apply

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	// usersPerCheck keeps a request below report.MaxQueryBytes.
	usersPerCheck = 50

	minIterations = 4096
	maxIterations = 16384
)

// hashes has those of the SCRAM mechanisms (KIP-554).
var hashes = map[int8]func() hash.Hash{1: sha256.New, 2: sha512.New}

func salt(password string, s report.Salted) ([]byte, error) {
	h := hashes[s.Mechanism]
	if h == nil || s.Iterations > maxIterations {
		return nil, errors.New("the broker's response is malformed")
	}
	return pbkdf2.Key(h, password, s.Salt, int(s.Iterations), h().Size())
}

func checkAccess(
	ctx context.Context, c survey.Cluster, users map[string][]report.Salted,
) (access report.Access, err error) {
	err = survey.Send(ctx, c, survey.AnyNode, report.OpCheckAccess,
		report.AccessCheck{Users: users}, &access)
	if err != nil {
		err = fmt.Errorf("checking the users and rights: %w", err)
	}
	return access, err
}

// readAccess adds the caller, the nodes and the outcome of each password to a state.
func (r *Run) readAccess(ctx context.Context, s *declare.State) error {
	access, err := checkAccess(ctx, r.Admin.Cluster(), nil)
	if err != nil {
		return err
	}
	s.SetAccess(access)
	// A node that does not answer is a client of the others, or is down.
	nodes, _, err := survey.Reports[report.Clients](ctx, r.Admin.Cluster(), report.KindClients, "")
	if err != nil { // The caller may be unable to reach the advertised addresses.
		nodes = map[int32]report.Clients{}
		nodes[survey.AnyNode], err = survey.Report[report.Clients](ctx, r.Admin.Cluster(),
			survey.AnyNode, report.KindClients, "")
	}
	if err != nil {
		return err
	}
	for _, node := range nodes {
		for _, client := range node.Clients {
			if client.IsNode && client.Principal != "" {
				s.Nodes = append(s.Nodes, client.Principal)
			}
		}
	}
	return comparePasswords(ctx, r.Admin.Cluster(), r.Passwords, s.Users)
}

// InForce returns the users who have the password that a map gives for them, in all mechanisms.
func InForce(
	ctx context.Context, c survey.Cluster, passwords map[string]string,
) (users []string, _ error) {
	if len(passwords) == 0 {
		return nil, nil
	}
	if err := catchUp(ctx, c); err != nil {
		return nil, err
	}
	matching := map[string][]int8{}
	err := comparePasswords(ctx, c, passwords, matching)
	maps.DeleteFunc(matching, func(_ string, m []int8) bool { return len(m) < len(hashes) })
	return slices.Sorted(maps.Keys(matching)), err
}

// Versions returns a text for each existing user that changes with the password. It is that of the
// mechanism which a run sets last, so it stays if a run is interrupted halfway.
func Versions(ctx context.Context, c survey.Cluster, names []string) (map[string]string, error) {
	versions := map[string]string{}
	for batch := range slices.Chunk(names, usersPerCheck) {
		users := map[string][]report.Salted{}
		for _, name := range batch {
			users[name] = nil
		}
		access, err := checkAccess(ctx, c, users)
		if err != nil {
			return nil, err
		}
		maps.Copy(versions, access.Versions)
	}
	return versions, nil
}

// comparePasswords sets the mechanisms for which each existing user has its password.
func comparePasswords(
	ctx context.Context, c survey.Cluster, passwords map[string]string, matching map[string][]int8,
) error {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(passwords)), usersPerCheck) {
		users := map[string][]report.Salted{}
		for _, name := range names {
			users[name] = nil
		}
		access, err := checkAccess(ctx, c, users)
		if err != nil {
			return err
		}
		if len(access.Salts) == 0 {
			continue
		}
		for _, name := range names {
			for _, salted := range access.Salts[name] {
				salted.Password, err = salt(passwords[name], salted)
				if err != nil {
					return err
				}
				users[name] = append(users[name], salted)
			}
		}
		access, err = checkAccess(ctx, c, users)
		if err != nil {
			return err
		}
		for name := range access.Salts {
			matching[name] = access.Matches[name]
		}
	}
	return nil
}

// alterUsers sends a request for each mechanism, because a request may name a user only once.
func (r *Run) alterUsers(ctx context.Context, changes []declare.Change) error {
	for _, mechanism := range slices.Sorted(maps.Keys(hashes)) {
		req := new(kmsg.AlterUserSCRAMCredentialsRequest)
		for _, c := range changes {
			if err := r.addCredential(req, c, mechanism); err != nil {
				return err
			}
		}
		count := len(req.Deletions) + len(req.Upsertions)
		if count == 0 {
			continue
		}
		resp, err := req.RequestWith(ctx, r.anyNode())
		if err != nil || len(resp.Results) != count {
			return cmp.Or(err, errIncomplete)
		}
		for _, row := range resp.Results {
			if row.ErrorCode != 0 && row.ErrorCode != kerr.ResourceNotFound.Code {
				return failure(changes, row.User, row.ErrorCode, row.ErrorMessage)
			}
		}
	}
	return nil
}

func (r *Run) addCredential(
	req *kmsg.AlterUserSCRAMCredentialsRequest, c declare.Change, mechanism int8,
) error {
	if c.Action == declare.Remove {
		req.Deletions = append(req.Deletions,
			kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: c.Name, Mechanism: mechanism})
	}
	if !slices.Contains(c.Mechanisms, mechanism) {
		return nil
	}
	s := report.Salted{Mechanism: mechanism, Salt: []byte(rand.Text()), Iterations: minIterations}
	salted, err := salt(r.Passwords[c.Name], s)
	req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		Name: c.Name, Mechanism: mechanism, Iterations: s.Iterations, Salt: s.Salt,
		SaltedPassword: salted,
	})
	return err
}

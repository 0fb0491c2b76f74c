package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"oncelog/cluster"
	"oncelog/internal/credentials"
	"oncelog/internal/enroll"
	"oncelog/internal/nodekey"
)

func (n *Node) storeKey(key *nodekey.Key, chain [][]byte) error {
	endorsed, err := key.WithChain(chain)
	if err != nil {
		return err
	}
	return credentials.New(n.credentialOptions()).SetKey(endorsed)
}

// Rekey gives a stopped member a new key if its cluster does not admit the one that it has, as
// after its disk was put back. It keeps all data, and reports whether it has changed anything.
// Only the token of o counts, or else its addresses and secret.
func (n *Node) Rekey(ctx context.Context, o JoinOptions) (bool, error) {
	if n.Policy == nil || n.Running() {
		return false, nil
	}
	needed, err := n.needsKey(ctx, o.addresses())
	if !needed {
		return false, err
	}
	client, _, err := o.connect(ctx)
	if err != nil {
		return false, err
	}
	defer client.Close()
	key := nodekey.New()
	req := enroll.Request{Op: enroll.OpJoin, Node: n.Config.NodeID(), Rekey: true}
	req.Key, _ = json.Marshal(credentials.PublicParts(key)) // Every field can be encoded.
	req.Directory, err = cluster.ReadDirectory(filepath.Dir(n.store))
	if err != nil {
		return false, err
	}
	resp, err := client.Call(ctx, req)
	if err == nil {
		err = n.storeKey(key, resp.Chain)
	}
	if err == nil {
		err = n.write(recordFile, resp.Record, secret)
	}
	if err != nil {
		return false, fmt.Errorf("node %d needs a new key: %w", n.Config.NodeID(), err)
	}
	n.Policy.Stage = "" // The directory may be from the time at which the cluster was secured.
	return true, n.writeJSON(policyFile, n.Policy)
}

// needsKey asks the cluster. A node that reaches none of it starts with what it has.
func (n *Node) needsKey(ctx context.Context, addresses []string) (bool, error) {
	if _, err := n.Credentials(); err != nil {
		return !errors.Is(explainOwner(err), errNotOwner), explainOwner(err)
	}
	refused := false
	for _, address := range addresses {
		client, err := n.openChannel(ctx, address)
		if err == nil {
			client.Close()
			return false, nil
		}
		refused = refused || errors.Is(err, nodekey.ErrRefused) ||
			errors.Is(err, nodekey.ErrStranger) || errors.As(err, new(enroll.Refusal))
	}
	return refused, nil
}

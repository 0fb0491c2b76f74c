package pod

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"oncelog/internal/kubernetes"
)

// The keys of the chart's secret.
const (
	AuthorityKey    = "ca.crt"
	AdminKey        = "admin-password"
	JoinKey         = "join-secret"
	MetricsLoginKey = "metrics-password"
)

// Values are the contents of a secret.
type Values map[string][]byte

// FillSecret adds the values that a secret lacks, and replaces those in corrections. It returns the
// secret's values, and fails if another pod has changed the secret meanwhile.
func FillSecret(
	ctx context.Context, api *kubernetes.Client, name string, additions, corrections Values,
) (Values, error) {
	var secret struct {
		Metadata metadata
		Data     Values
	}
	if err := api.Get(ctx, kubernetes.Secret(name), &secret); err != nil {
		return nil, err
	}
	changed := Values{}
	for key, value := range additions {
		if len(secret.Data[key]) == 0 && len(value) > 0 {
			changed[key] = value
		}
	}
	for key, value := range corrections {
		if !bytes.Equal(secret.Data[key], value) && len(value) > 0 {
			changed[key] = value
		}
	}
	if len(changed) == 0 {
		return secret.Data, nil
	}
	head := map[string]any{"resourceVersion": secret.Metadata.ResourceVersion}
	if changed[JoinKey] != nil {
		// The chart keeps the values of a secret without this mark, which it has made itself.
		head["annotations"] = map[string]string{"oncelog/filled": "true"}
	}
	err := api.Patch(ctx, kubernetes.Secret(name),
		map[string]any{"metadata": head, "data": changed}, &secret)
	return secret.Data, err
}

// joinSecretsAnnotation has the hashes of the values of JoinKey with which pods have started.
const (
	joinSecretsAnnotation = "oncelog/join-secrets"
	maxJoinSecrets        = 1000
)

// NoteJoinSecret adds the value with which a pod starts to a list in the secret with a name. It
// reports instead if that value has been replaced before. A rollback brings such a value back with
// an earlier existingSecret, or in a secret of v0.5.0, whose values are in each revision.
func NoteJoinSecret(
	ctx context.Context, api *kubernetes.Client, name, value string,
) (wasReplaced bool, _ error) {
	var secret struct{ Metadata metadata }
	if err := api.Get(ctx, kubernetes.Secret(name), &secret); err != nil {
		return false, err
	}
	before := secret.Metadata.Annotations[joinSecretsAnnotation]
	used, wasReplaced := withJoinSecret(before, value)
	if used == before {
		return wasReplaced, nil
	}
	return false, api.Patch(ctx, kubernetes.Secret(name), map[string]any{
		"metadata": map[string]any{
			"resourceVersion": secret.Metadata.ResourceVersion,
			"annotations":     map[string]string{joinSecretsAnnotation: used},
		},
	}, &secret)
}

// withJoinSecret returns the next list of hashes, whose last one is that of the value in use.
func withJoinSecret(used, value string) (next string, wasReplaced bool) {
	hash := fmt.Sprintf("%.16x", sha256.Sum256([]byte(value)))
	hashes := strings.Fields(used)
	if i := slices.Index(hashes, hash); i >= 0 {
		return used, i < len(hashes)-1
	}
	hashes = append(hashes[max(len(hashes)+1-maxJoinSecrets, 0):], hash)
	return strings.Join(hashes, " "), false
}

// CheckAuthority returns an error unless the file that clients get has every certificate of the
// node's own.
func CheckAuthority(published, own []byte) error {
	has := map[string]bool{}
	for block, rest := pem.Decode(published); block != nil; block, rest = pem.Decode(rest) {
		has[string(block.Bytes)] = true
	}
	for block, rest := pem.Decode(own); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err == nil && !has[string(block.Bytes)] {
			return fmt.Errorf("%s of the secret lacks the cluster's authority %q", AuthorityKey,
				c.Subject.CommonName)
		}
	}
	return nil
}

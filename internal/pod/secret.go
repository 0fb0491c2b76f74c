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

// UseJoinSecret returns the value of JoinKey for a pod that starts. If the secret has returned to a
// value that was replaced, it gets fresh instead. A rollback does that to a secret of v0.5.0, whose
// values are in each revision.
func UseJoinSecret(
	ctx context.Context, api *kubernetes.Client, name, fresh string,
) (string, error) {
	var secret struct {
		Metadata metadata
		Data     Values
	}
	if err := api.Get(ctx, kubernetes.Secret(name), &secret); err != nil {
		return "", err
	}
	found := strings.TrimSpace(string(secret.Data[JoinKey]))
	before := secret.Metadata.Annotations[joinSecretsAnnotation]
	value, used := chooseJoinSecret(found, fresh, before)
	if used == before {
		return value, nil
	}
	patch := map[string]any{"metadata": map[string]any{
		"resourceVersion": secret.Metadata.ResourceVersion,
		"annotations":     map[string]string{joinSecretsAnnotation: used},
	}}
	if value != found {
		patch["data"] = Values{JoinKey: []byte(value)}
	}
	return value, api.Patch(ctx, kubernetes.Secret(name), patch, &secret)
}

// chooseJoinSecret returns the value to use, and the next list of hashes.
func chooseJoinSecret(found, fresh, used string) (value, next string) {
	hash := func(s string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(s))) }
	hashes := strings.Fields(used)
	value = found
	i := slices.Index(hashes, hash(found))
	switch {
	case i >= 0 && i == len(hashes)-1:
		return found, used
	case i >= 0 || found == "":
		value = fresh
	}
	hashes = append(hashes[max(len(hashes)+1-maxJoinSecrets, 0):], hash(value))
	return value, strings.Join(hashes, " ")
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

package sasl

import (
	"bytes"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// parseKeys returns the public keys for signatures. It skips all others, as RFC 7517 advises, and
// returns the reasons.
func parseKeys(text []byte) (keys []jose.JSONWebKey, skipped []string, err error) {
	var set struct{ Keys []any }
	err = json.Unmarshal(text, &set)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, nil, fmt.Errorf("the key set is not valid JSON at byte %d", syntax.Offset)
	}
	if err != nil || set.Keys == nil {
		return nil, nil, errors.New(`expected a key set in JSON: {"keys": [...]}`)
	}
	for i, v := range set.Keys {
		members, _ := v.(map[string]any)
		if key, err := parseKey(members); err == nil {
			keys = append(keys, key)
		} else if id, ok := members["kid"].(string); ok {
			skipped = append(skipped, fmt.Sprintf("key %.64q: %.200v", id, err))
		} else {
			skipped = append(skipped, fmt.Sprintf("key %d: %.200v", i+1, err))
		}
	}
	return keys, skipped, nil
}

var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// parseKey passes the library only what a verification needs, in the one spelling that it accepts.
// Kafka's library takes padding and numbers of other lengths, and ignores certificates.
func parseKey(members map[string]any) (key jose.JSONWebKey, err error) {
	needed := map[string]string{}
	for _, name := range []string{"kty", "kid", "alg", "use", "crv"} {
		needed[name], _ = members[name].(string)
	}
	for _, name := range []string{"n", "e", "x", "y"} {
		text, ok := members[name].(string)
		if !ok {
			continue
		}
		text = strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "").Replace(text)
		number, err := base64.RawURLEncoding.DecodeString(text)
		if err != nil {
			return key, fmt.Errorf("%s is not base64", name)
		}
		if size := coordinateBytes[needed["crv"]]; size > 0 {
			number = bytes.TrimLeft(number, "\x00")
			number = append(make([]byte, max(size-len(number), 0)), number...)
		}
		needed[name] = base64.RawURLEncoding.EncodeToString(number)
	}
	raw, _ := json.Marshal(needed)
	if err := key.UnmarshalJSON(raw); err != nil {
		return key, err
	}
	switch r, isRSA := key.Key.(*rsa.PublicKey); {
	case key.Use != "" && key.Use != "sig":
		return key, fmt.Errorf("its use is %.20q", key.Use)
	case !key.IsPublic() || !key.Valid():
		return key, errors.New("it is not a public key")
	case isRSA && r.N.BitLen() < minRSABits:
		return key, fmt.Errorf("it has %d bits, fewer than %d", r.N.BitLen(), minRSABits)
	}
	return key, nil
}

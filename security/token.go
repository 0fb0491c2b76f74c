package security

import (
	"crypto/hmac"
	"crypto/sha512"
)

// TokenHMAC returns the HMAC of a delegation token. Its base64 form is the token's password. The
// secret is the value of delegation.token.secret.key.
func TokenHMAC(secret, id string) []byte {
	h := hmac.New(sha512.New, []byte(secret))
	h.Write([]byte(id))
	return h.Sum(nil)
}

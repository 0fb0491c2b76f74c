package tlsconfig

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"strings"

	"github.com/youmark/pkcs8"
)

// parseKey parses an unencrypted key in PKCS #8, PKCS #1 or SEC 1 form.
func parseKey(der []byte) (any, error) {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return nil, errKeyType
}

// decryptKey parses an encrypted PKCS #8 key.
func decryptKey(der []byte, password string) (any, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if unmarshalBER(der, &info) != nil {
		return nil, errKeyType
	}
	var key any
	plain, err := decrypt(info.Scheme, info.Data, password)
	switch {
	case errors.Is(err, errScheme) && info.Scheme.Algorithm.String() == pbes2: // such as scrypt
		key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
		if err != nil && strings.Contains(err.Error(), "unsupported") {
			return nil, errScheme
		}
	case err != nil:
		return nil, err
	default:
		key, err = x509.ParsePKCS8PrivateKey(plain)
		if err != nil && strings.Contains(err.Error(), "unknown") { // an algorithm or a curve
			return nil, errKeyType
		}
	}
	if err != nil {
		return nil, errKeyPassword
	}
	return key, nil
}

package tlsconfig

import (
	"cmp"
	"crypto/x509/pkix"
	"encoding/base64"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func fixture(name string) string { return string(must(os.ReadFile("testdata/" + name))) }

func parseIdentity(data []byte, password string) (*Identity, error) {
	var s store
	err := s.decode(data, passwords{password, password})
	chains, chainErr := s.chains()
	if err := cmp.Or(err, chainErr); err != nil {
		return nil, err
	}
	return &Identity{chains[0]}, nil
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want %q", err, want)
	}
}

// The client trusts only the root, so each store must also yield the intermediate certificate.
func TestStoresOfKeytoolAndOpenSSL(t *testing.T) {
	for _, files := range []string{
		"keytool.jks", "keytool.p12", "openssl.p12", "openssl-legacy.p12", "rsa.pem rsa-pkcs1.key",
		"no-mac.p12", "sha384-mac.p12", "old-ciphers.p12", "bouncy-castle.p12",
		"ec.pem ec.key", "ec.pem ec-pbes2.key", "ec.pem ec-traditional.key",
		"ec.pem ec-sha1-3des.key", "ec.pem ec-sha1-rc4-128.key", "ec.pem ec-md5-des.key",
	} {
		t.Run(files, func(t *testing.T) {
			chain, key, separate := strings.Cut(files, " ")
			set := []string{
				keystoreFile + "=testdata/" + chain, "ssl.keystore.password=store-secret\n",
				"ssl.key.password=key-secret",
			}
			if separate {
				set = append(set, keyFile+"=testdata/"+key)
			}
			s := must(NewServer(view(set...), nil))
			for _, protocol := range []string{"TLSv1.2", "TLSv1.3"} {
				_, err := connect(s, properties{
					trustFile: "testdata/root.pem", protocolsKey: protocol,
				})
				wantError(t, err, "")
			}
			if key != "ec.key" && key != "rsa-pkcs1.key" {
				set = append(set, "ssl.keystore.password=x", "ssl.key.password=x")
				_, err := NewServer(view(set...), nil)
				wantError(t, err, "password is wrong or missing")
			}
		})
	}
}

func TestStoreWithoutAnyPassword(t *testing.T) {
	_, err := parseIdentity([]byte(fixture("null-password.p12")), "")
	wantError(t, err, "")
}

func TestTruststoresTrustNoMoreThanInJava(t *testing.T) {
	for _, c := range [][3]string{
		{"root.der", "", "root"}, {"trust.jks", "", "root"}, {"trust.jks", "store-secret", "root"},
		{"trust.p12", "store-secret", "root"}, {"keytool.jks", "store-secret", "localhost root"},
		{"keytool.p12", "store-secret", "localhost root"},
		{"openssl.p12", "store-secret", "localhost"},
		{"trust-no-password.p12", "", "root"}, {"trust-no-password.p12", "any", "root"},
	} {
		s := store{trust: true}
		err := s.decode([]byte(fixture(c[0])), passwords{store: c[1]})
		var names []string
		for _, cert := range s.certs {
			names = append(names, cert.Subject.CommonName)
		}
		slices.Sort(names)
		if err != nil || strings.Join(names, " ") != c[2] {
			t.Errorf("%v: %v, %v", c, names, err)
		}
	}
}

func TestPEMAsPeopleSaveIt(t *testing.T) {
	chain := fixture("ec.pem")
	leaf, middle, _ := strings.Cut(chain, "-----\n-----")
	for _, key := range []string{fixture("ec.key"), fixture("ec-traditional.key")} {
		clean := key + chain
		forms := map[string]string{
			"reversed":   "-----" + middle + leaf + "-----" + key,
			"duplicates": clean + chain,
			"BOM":        "\ufeff" + clean,
			"UTF-16":     "\xff\xfe" + strings.Join(strings.Split(clean, ""), "\x00") + "\x00",
			"quoted":     `"` + clean + `"`,
			"dashes":     strings.ReplaceAll(clean, "-----", "—–"),
			"base64":     base64.StdEncoding.EncodeToString([]byte(clean)),
			"attributes": "Bag Attributes\n  friendlyName: a\n" + key + "subject=CN = a\n" + chain,
			"commented":  clean + "#" + strings.ReplaceAll(fixture("root.pem"), "\n", "\n#"),
		}
		for _, end := range []string{"\r\n", "\r", " ", "", `\n`, " \\\n", "\n\n\t", "\u00a0\n"} {
			forms["lines end in "+end] = strings.ReplaceAll(clean, "\n", end)
		}
		for name, text := range forms {
			id, err := parseIdentity([]byte(text), "key-secret")
			if err != nil || string(id.CertPEM()) != chain {
				t.Errorf("%q: %v", name, err)
			}
		}
	}
}

func TestUnusableSettingsAreExplained(t *testing.T) {
	key := keyInline + "=" + fixture("ec.key")
	chain := chainInline + "=" + fixture("ec.pem")
	ca := must(NewAuthority("ca", time.Hour))
	old := must(ca.Issue(pkix.Name{CommonName: "old"}, nil, -time.Hour))
	for want, set := range map[string][]string{
		"needs a key and a certificate":    nil,
		"location=missing: no such file":   {keystoreFile + "=missing"},
		"location=[hidden]":                {keystoreFile + "=" + fixture("ec.key")},
		"not a regular file":               {keystoreFile + "=testdata"},
		"not PEM, DER, PKCS12 or JKS":      {keystoreFile + "=testdata/generate"},
		"there is no private key":          {chain},
		"no certificate matches":           {key, keystoreFile + "=testdata/rsa.pem"},
		"PEM block 2 is incomplete":        {key, chain[:len(chain)-100]},
		"is set too":                       {key, chain, keystoreFile + "=testdata/ec.pem"},
		"type=PKCS11: not supported":       {key, chain, "ssl.keystore.type=PKCS11"},
		"it has no certificate":            {key, chain, trustFile + "=testdata/ec.key"},
		"truststore.password is wrong":     {key, chain, trustFile + "=testdata/trust.p12"},
		"neither TLSv1.2 nor TLSv1.3":      {key, chain, protocolsKey + "=TLSv1.1"},
		"TLS 1.3 needs":                    {key, chain, suitesKey + "=TLS_AES_256_GCM_SHA384"},
		"nested character classes":         {key, chain, rulesKey + "=RULE:[a-z&&[^b]]/x/"},
		`certificate "CN=old" expired on `: {chainInline + "=" + bundle(old)},
		"use the PEM file instead": {
			key, chain, trustFile + "=testdata/openssl-nokeys.p12",
			"ssl.truststore.password=store-secret",
		},
		"": {
			keystoreFile + "=missing", "listener.name.ssl." + key, "listener.name.ssl." + chain,
		},
	} {
		_, err := NewServer(view(set...), nil)
		wantError(t, err, want)
		if err != nil && strings.Contains(err.Error(), strings.Split(key, "\n")[2]) {
			t.Errorf("%v has a part of the key", err)
		}
	}
}

func FuzzBER(f *testing.F) {
	f.Add([]byte(fixture("bouncy-castle.p12")))
	f.Fuzz(func(t *testing.T, data []byte) {
		if tag, content, _, ok := readBER(data, 0); ok {
			_, again, rest, ok := readBER(appendDER(nil, tag, content), 0)
			if !ok || len(rest) > 0 || !slices.Equal(again, content) {
				t.Errorf("%x becomes %x, and then %x", data, content, again)
			}
		}
	})
}

func FuzzStore(f *testing.F) {
	for _, name := range []string{"keytool.jks", "openssl.p12", "root.der"} {
		f.Add([]byte(fixture(name)))
	}
	for _, name := range []string{"ec.key", "ec-traditional.key", "ec-sha1-3des.key"} {
		f.Add([]byte(fixture(name) + fixture("ec.pem")))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if id, err := parseIdentity(data, "key-secret"); err == nil {
			_, err := parseIdentity([]byte(bundle(id)), "")
			wantError(t, err, "")
		}
	})
}

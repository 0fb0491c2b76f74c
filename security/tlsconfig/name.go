package tlsconfig

import (
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// keywords are the attribute types that RFC 2253 names.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// attributeSET is a relative distinguished name. Package asn1 needs the suffix.
type attributeSET []attribute

// distinguishedName formats a DER name as Java's X500Principal.getName does. ACLs contain that
// form, from which pkix.Name.String differs in order, keywords and escapes.
func distinguishedName(der []byte) (string, error) {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(der, &sets); err != nil {
		return "", fmt.Errorf("certificate subject: %w", err)
	}
	var names []string
	for _, set := range slices.Backward(sets) {
		var parts []string
		for _, a := range set {
			parts = append(parts, a.String())
		}
		names = append(names, strings.Join(parts, "+"))
	}
	return strings.Join(names, ","), nil
}

func (a attribute) String() string {
	keyword, ok := keywords[a.Type.String()]
	if !ok {
		return fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes)
	}
	var text string
	_, err := asn1.Unmarshal(a.Value.FullBytes, &text)
	if err != nil || a.Value.Tag == asn1.TagNumericString {
		return fmt.Sprintf("%s=#%x", keyword, a.Value.FullBytes)
	}
	start := len(text) - len(strings.TrimLeft(text, " \r"))
	end := len(strings.TrimRight(text, " \r"))
	out := []byte(keyword + "=")
	for i, c := range []byte(text) {
		switch {
		case c == 0:
			out = append(out, `\00`...)
		case i < start || i >= end || strings.IndexByte(`,=+<>#;"\`, c) >= 0:
			out = append(out, '\\', c)
		default:
			out = append(out, c)
		}
	}
	return string(out)
}

// subjectOf returns the subject of c for a message.
func subjectOf(c *x509.Certificate) string {
	if name, err := distinguishedName(c.RawSubject); err == nil {
		return name
	}
	return c.Subject.String()
}

func alternativeNames(c *x509.Certificate) []string {
	names := slices.Concat(c.DNSNames, c.EmailAddresses)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range c.URIs {
		names = append(names, uri.String())
	}
	return names
}

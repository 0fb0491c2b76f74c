package tlsconfig

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Package pem needs intact lines, which properties files and variables do not preserve, and it
// silently skips a damaged block.
var (
	pemBegin   = regexp.MustCompile(`-+ ?BEGIN ([A-Z0-9 ]{1,40}?) ?-+`)
	pemEnd     = regexp.MustCompile(`-+ ?END [A-Z0-9 ]+-`)
	pemHeaders = regexp.MustCompile(`^ ?Proc-Type: ?4,ENCRYPTED ?DEK-Info: ?` +
		`(AES[\w-]+,[[:xdigit:]]{32}|DES[\w-]+,[[:xdigit:]]{16})`)
	commentLine = regexp.MustCompile(`(?m)(^|\r)[ \t]*#[^\r\n]*`)
	escapes     = strings.NewReplacer(`\n`, " ", `\r`, " ", `\`, " ", `"`, " ", "'", " ")
)

// plainText reduces text in UTF-8 or UTF-16 to one line of ASCII without comments, quotes and
// escaped line breaks.
func plainText(data []byte) string {
	text := strings.Map(func(r rune) rune {
		switch {
		case r == 0:
			return -1
		case unicode.Is(unicode.Pd, r):
			return '-'
		case r > unicode.MaxASCII:
			return ' '
		}
		return r
	}, string(data))
	text = escapes.Replace(commentLine.ReplaceAllString(text, " "))
	return strings.Join(strings.Fields(text), " ")
}

func decodeBase64(text string) ([]byte, error) {
	text = strings.TrimRight(strings.ReplaceAll(text, " ", ""), "=")
	if text == "" {
		return nil, errFormat
	}
	return base64.RawStdEncoding.DecodeString(text)
}

// decodePEM adds the blocks of a plainText. It ignores text between them.
func (s *store) decodePEM(text, password string) error {
	for n := 1; ; n++ {
		begin := pemBegin.FindStringSubmatchIndex(text)
		if begin == nil {
			return nil
		}
		block := &pem.Block{Type: text[begin[2]:begin[3]]}
		text = text[begin[1]:]
		end := pemEnd.FindStringIndex(text)
		if end == nil {
			return fmt.Errorf("PEM block %d is incomplete: it has no END line", n)
		}
		body := text[:end[0]]
		text = text[end[1]:]
		if m := pemHeaders.FindStringSubmatch(body); m != nil {
			block.Headers = map[string]string{"DEK-Info": m[1]}
			body = body[len(m[0]):]
		}
		var err error
		block.Bytes, err = decodeBase64(body)
		if err != nil {
			return fmt.Errorf("PEM block %d is damaged: it is not base64", n)
		}
		if err := s.addBlock(block, password); err != nil {
			return err
		}
	}
}

func (s *store) addBlock(block *pem.Block, password string) error {
	switch {
	case block.Type == "CERTIFICATE", block.Type == "X509 CERTIFICATE":
		return s.addCertificate(block.Bytes)
	case block.Type == "PKCS7":
		return errors.New("PKCS7 is not supported: convert it with openssl pkcs7 -print_certs")
	case block.Type == "TRUSTED CERTIFICATE":
		return errors.New("TRUSTED CERTIFICATE is not supported: convert it with openssl x509")
	case s.trust || !strings.HasSuffix(block.Type, "PRIVATE KEY"):
		return nil
	case block.Type == "ENCRYPTED PRIVATE KEY":
		return s.addKey(decryptKey(block.Bytes, password))
	case block.Headers == nil:
		return s.addKey(parseKey(block.Bytes))
	}
	//lint:ignore SA1019 OpenSSL 1 wrote such keys, and a local file offers no padding oracle.
	der, err := x509.DecryptPEMBlock(block, []byte(password))
	if err != nil || s.addKey(parseKey(der)) != nil {
		return errKeyPassword
	}
	return nil
}

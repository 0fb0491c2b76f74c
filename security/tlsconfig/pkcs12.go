package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
)

// The structures of RFC 7292. No Go library reads all the stores that Java does, or reports which
// certificate belongs to a key and which is trusted.
type (
	pfx struct {
		Version int
		Safe    contentInfo
		MAC     macData `asn1:"optional"`
	}
	contentInfo struct {
		Type    asn1.ObjectIdentifier
		Content asn1.RawValue `asn1:"tag:0,explicit"`
	}
	macData struct {
		Digest struct {
			Algorithm pkix.AlgorithmIdentifier
			Value     []byte
		}
		Salt       []byte
		Iterations int `asn1:"optional,default:1"`
	}
	encryptedData struct {
		Version int
		Info    struct {
			Type   asn1.ObjectIdentifier
			Scheme pkix.AlgorithmIdentifier
			Data   asn1.RawValue `asn1:"tag:0"`
		}
	}
	safeBag struct {
		Type       asn1.ObjectIdentifier
		Value      asn1.RawValue  `asn1:"tag:0,explicit"`
		Attributes []bagAttribute `asn1:"set,optional"`
	}
	bagAttribute struct {
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue `asn1:"set"`
	}
)

const (
	plainContent     = "1.2.840.113549.1.7.1"
	encryptedContent = "1.2.840.113549.1.7.6"
	keyBag           = "1.2.840.113549.1.12.10.1.1"
	encryptedKeyBag  = "1.2.840.113549.1.12.10.1.2"
	certificateBag   = "1.2.840.113549.1.12.10.1.3"
	localKeyID       = "1.2.840.113549.1.9.21"
	javaTrusted      = "2.16.840.1.113894.746875.1.1"
	pbmac1           = "1.2.840.113549.1.5.14"
)

func (b safeBag) attribute(name string) []byte {
	for _, a := range b.Attributes {
		if a.Type.String() == name {
			return a.Value.FullBytes
		}
	}
	return nil
}

func (b safeBag) isKey() bool {
	return b.Type.String() == keyBag || b.Type.String() == encryptedKeyBag
}

func (s *store) decodePKCS12(data []byte, p passwords) error {
	bags, err := readBags(data, p.store)
	if errors.Is(err, errStorePassword) && p.store == "" {
		bags, err = readBags(data, nullPassword)
	}
	if err != nil {
		return err
	}
	keys := slices.DeleteFunc(slices.Clone(bags), func(b safeBag) bool { return !b.isKey() })
	leaves := make([]int, len(keys)) // the index of each key's certificate in s.certs
	for _, bag := range bags {
		var c contentInfo
		var der []byte
		if bag.Type.String() != certificateBag || unmarshalBER(bag.Value.Bytes, &c) != nil ||
			unmarshalBER(c.Content.Bytes, &der) != nil {
			continue
		}
		id := bag.attribute(localKeyID)
		index := len(s.certs)
		key := slices.IndexFunc(keys, func(k safeBag) bool {
			return bytes.Equal(k.attribute(localKeyID), id) && (id != nil || index == 0)
		})
		if s.trust && key < 0 && bag.attribute(javaTrusted) == nil {
			continue // a key's issuers are not trusted for being in its chain
		}
		if err := s.addCertificate(der); err != nil {
			return err
		}
		if key >= 0 && len(s.certs) > index {
			leaves[key] = index
		}
	}
	if len(keys)+len(s.certs)+len(s.skipped) == 0 {
		return errors.New("the PKCS12 store has neither a key nor certificates that keytool " +
			"marked as trusted: use the PEM file instead")
	}
	for i := 0; i < len(keys) && !s.trust; i++ {
		key, err := keys[i].key(p)
		if err := s.addEntry(key, err, entry{from: leaves[i]}); err != nil {
			return err
		}
	}
	return nil
}

// key tries the store's password too, which is the only one that keytool and OpenSSL use.
func (b safeBag) key(p passwords) (any, error) {
	if b.Type.String() == keyBag {
		return parseKey(b.Value.Bytes)
	}
	candidates := []string{p.key, p.store, cmp.Or(p.store, nullPassword)}
	for _, password := range slices.Compact(candidates) {
		if key, err := decryptKey(b.Value.Bytes, password); !errors.Is(err, errKeyPassword) {
			return key, err
		}
	}
	return nil, errKeyPassword
}

func readBags(data []byte, password string) (all []safeBag, err error) {
	var file pfx
	var signed []byte
	var contents []contentInfo
	err = unmarshalBER(data, &file)
	err = cmp.Or(err, unmarshalBER(file.Safe.Content.Bytes, &signed),
		unmarshalBER(signed, &contents))
	if err != nil {
		return nil, err
	}
	// Like Java, skip the integrity check without a MAC or without a password.
	if file.MAC.Digest.Value != nil && password != "" {
		if err := file.MAC.verify(signed, password); err != nil {
			return nil, err
		}
	}
	for _, c := range contents {
		var plain []byte
		var bags []safeBag
		switch c.Type.String() {
		case plainContent:
			err = unmarshalBER(c.Content.Bytes, &plain)
			err = cmp.Or(err, unmarshalBER(plain, &bags))
		case encryptedContent:
			plain, err = decryptContent(c.Content.Bytes, password)
			if err == nil &&
				unmarshalBER(plain, &bags) != nil {
				err = errStorePassword
			}
		default:
			err = fmt.Errorf("PKCS12 content of the type %v is not supported", c.Type)
		}
		all = append(all, bags...)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func decryptContent(content []byte, password string) ([]byte, error) {
	var e encryptedData
	if err := unmarshalBER(content, &e); err != nil {
		return nil, err
	}
	data := e.Info.Data.Bytes
	if e.Info.Data.IsCompound { // in pieces
		pieces := appendDER(nil, asn1.TagOctetString|constructed, data)
		if err := unmarshalBER(pieces, &data); err != nil {
			return nil, err
		}
	}
	return decrypt(e.Info.Scheme, data, password)
}

func (m macData) verify(signed []byte, password string) (err error) {
	var key []byte
	algorithm := m.Digest.Algorithm
	hash := hashes[algorithm.Algorithm.String()]
	if algorithm.Algorithm.String() == pbmac1 { // RFC 9579
		var p pbes2Parameters
		if err := unmarshalBER(algorithm.Parameters.FullBytes, &p); err != nil {
			return err
		}
		hash = hashes[p.Scheme.Algorithm.String()]
		key, err = p.derive(password, 0)
	} else if p := (pbeParameters{m.Salt, m.Iterations}); hash != 0 && p.valid() {
		key = p.derive(hash, password, forMAC, hash.Size())
	}
	if hash == 0 || key == nil || err != nil {
		return fmt.Errorf("the store's MAC, %v, is not supported: convert it with "+
			"keytool -importkeystore", algorithm.Algorithm)
	}
	mac := hmac.New(hash.New, key)
	mac.Write(signed)
	if !hmac.Equal(mac.Sum(nil), m.Digest.Value) {
		return errStorePassword
	}
	return nil
}

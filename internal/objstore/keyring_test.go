package objstore

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// The base64 of newKey has the characters in which the two alphabets differ.
var (
	newKey = base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xfb, 0xff}, keyBytes/2))
	oldKey = base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, keyBytes))
)

func ring(t testing.TB, lines ...string) *Keyring {
	t.Helper()
	k, err := ParseKeyring(strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	want := ring(t, newKey, oldKey)
	raw, _ := base64.StdEncoding.DecodeString(newKey)
	for _, form := range []string{
		"%s\n%s\n", "%s\r\n%s\r\n", "%s\r%s\r", "# keys\r%s\n%s", "\n\n  %s \t\n\n%s\u00a0\n\n",
		"\ufeff%s\r\n\ufeff%s\r\n", "%s # since May\n%s#old", "\"%s\" \r\n'%s'\r\n",
		"%s\n%s\n%[1]s", "%s\nnone\n%s",
	} {
		for _, key := range []string{
			newKey, strings.TrimRight(newKey, "="), base64.URLEncoding.EncodeToString(raw),
			hex.EncodeToString(raw), fmt.Sprintf("%X", raw),
		} {
			text := fmt.Sprintf(form, key, oldKey)
			if got, err := ParseKeyring(text); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%q: %v, %v", text, got, err)
			}
		}
	}
}

func TestWrongKeyFileKeepsItsSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                            "it has no key",
		"# " + newKey + "\n\n":        "it has no key",
		"correct horse battery":       "line 1 is no key",
		newKey[1:]:                    "line 1 is no key",
		newKey + oldKey:               "line 1 is no key",
		newKey + " " + oldKey:         "line 1 is no key",
		"key=" + newKey:               "line 1 is no key",
		`""` + "\n" + oldKey:          "line 1 is no key",
		strings.Repeat("ab", 16):      "line 1 is no key",
		oldKey + "\r\n\r\n" + "horse": "line 3 is no key",
	} {
		_, err := ParseKeyring(text)
		if got := fmt.Sprint(err); !strings.HasPrefix(got, want) ||
			strings.Contains(got, "horse") || strings.Contains(got, newKey[4:12]) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// An id has 32 bits, so a short search finds two keys that share one.
func TestKeysWithOneIDAreRefused(t *testing.T) {
	seen := map[string]string{}
	for i := uint64(0); ; i++ {
		key := hex.EncodeToString(binary.BigEndian.AppendUint64(make([]byte, keyBytes-8), i))
		id := ring(t, key).First()
		if other, ok := seen[id]; ok {
			_, err := ParseKeyring(key + "\n" + other)
			if !strings.HasPrefix(fmt.Sprint(err), "line 2 has the same id") {
				t.Error(err)
			}
			return
		}
		seen[id] = key
	}
}

func TestNoneEncryptsNothingAndKeepsTheOldKeys(t *testing.T) {
	id := ring(t, oldKey).First()
	if k := ring(t, "none", oldKey); k.First() != "" || k.Check(id) != nil {
		t.Errorf("the first key is %q: %v", k.First(), k.Check(id))
	}
	var k *Keyring
	if k.First() != "" || k.Check("") != nil || !errors.Is(k.Check(id), ErrLasting) {
		t.Errorf("the nil keyring has %q: %v", k.First(), k.Check(id))
	}
}

func TestKeyIDEndsTheName(t *testing.T) {
	for name, want := range map[string]string{
		"h/a.log" + KeySuffix("0a1b2c3d"): "0a1b2c3d",
		"h/a.log" + KeySuffix(""):         "",
		"h.key-1/a.log":                   "",
		"h.key-1/a.log.key-2":             "2",
	} {
		if got := KeyID(name); got != want {
			t.Errorf("%s has the id %q, want %q", name, got, want)
		}
	}
}

func FuzzKeyring(f *testing.F) {
	f.Add(newKey + "\r\n# old\n'" + oldKey + "'")
	f.Add("none\n" + strings.Repeat("0f", keyBytes))
	f.Fuzz(func(t *testing.T, text string) {
		k, err := ParseKeyring(text)
		if err != nil {
			return
		}
		if k.First() == "" && !strings.Contains(strings.ReplaceAll(text, "\ufeff", ""), noKey) {
			t.Error("encryption is off, and nobody has asked for that")
		}
		if _, err := k.cipherOf("a" + KeySuffix(k.First())); err != nil {
			t.Error(err)
		}
	})
}

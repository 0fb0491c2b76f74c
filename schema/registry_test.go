package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func startRegistry(t *testing.T) (address string, requests *atomic.Int32) {
	entry := func(kind, file string, refs ...map[string]any) map[string]any {
		return map[string]any{
			"schemaType": kind, "schema": string(sample("files/" + file)), "references": refs,
		}
	}
	ref := func(name, subject string) map[string]any {
		return map[string]any{"name": name, "subject": subject, "version": 1}
	}
	order := entry("PROTOBUF", "shop/order.proto", ref("shop/address.proto", "shop/address.proto"))
	answers := map[string]any{
		"/schemas/ids/2": entry("", "order.avsc", ref("shop.Address", "..")),

		"/subjects/%2E%2E/versions/1":               entry("", "address.avsc"),
		"/subjects/shop%2Faddress.proto/versions/1": entry("PROTOBUF", "shop/address.proto"),
		"/subjects/t-value/versions/latest":         map[string]any{"id": 4, "schema": "x"},

		"/schemas/ids/4": order, "/schemas/ids/5": order, "/schemas/ids/6": order,
		"/schemas/ids/7":  map[string]any{"schemaType": "JSON", "schema": "{}"},
		"/schemas/ids/10": map[string]any{"schema": strings.Repeat(" ", 2*MaxFileBytes)},
	}
	requests = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		path := strings.TrimPrefix(r.URL.EscapedPath(), "/api")
		switch user, password, _ := r.BasicAuth(); {
		case user != "ann" || password != "a:b":
			w.WriteHeader(http.StatusUnauthorized)
		case path == "/schemas/ids/9":
			http.Redirect(w, r, "/api/schemas/ids/7", http.StatusFound)
		case answers[path] == nil:
			http.Error(w, `{"message": "Schema not found"}`, http.StatusNotFound)
		default:
			json.NewEncoder(w).Encode(answers[path])
		}
	}))
	t.Cleanup(server.Close)
	return server.URL + "/api/", requests
}

func TestRegistry(t *testing.T) {
	address, requests := startRegistry(t)
	l := must(NewLibrary(Options{RegistryURL: address, RegistryUserInfo: "ann:a:b"}))
	for range 2 {
		for data, want := range map[string]string{
			string(avroOrder):   "id 2|" + avroText,
			string(protoOrder):  "id 4, shop.Order|" + protoText,
			string(protoLine):   `id 5, shop.Order.Line|{"item_name": "tea", "count": -2}`,
			string(protoRefund): `id 6, shop.Refund|{"order_id": 7}`,
			string(jsonRecord):  `id 7|{"a":1}`,

			"\x00\x00\x00\x00\x04\x02\x08": "no message with the indexes [4]",
			"\x00\x00\x00\x00\x08":         "id 8: the registry answered 404 Schema not found",
			"\x00\x00\x00\x00\x09":         "the registry answered 302",
			"\x00\x00\x00\x00\x0a":         "too large",
		} {
			s := must(l.Codec("", Auto)).Show(t.Context(), []byte(data), 1000)
			if !strings.Contains(s.Schema+"|"+s.Text+s.Problem, want) {
				t.Errorf("%x: %+v", data, s)
			}
		}
	}
	if n := requests.Load(); n != 12 {
		t.Errorf("%d requests, want one for each schema and reference", n)
	}
	data, err := must(l.Codec("", Registry)).Encode(t.Context(), protoText, "t-value")
	if !bytes.Equal(data, protoOrder) {
		t.Errorf("encoded %x, %v", data, err)
	}
	l = must(NewLibrary(Options{RegistryURL: address, RegistryUserInfo: "ann:secret"}))
	s := must(l.Codec("", Auto)).Show(t.Context(), avroOrder, 10)
	if !strings.Contains(s.Problem, "401") || strings.Contains(s.Problem, "secret") {
		t.Errorf("a wrong password: %+v", s)
	}
}

func TestSilentRegistryDelaysARequestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := must(NewLibrary(Options{RegistryURL: "http://127.0.0.1"}))
		l.registry.client.Transport = &http.Transport{
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				<-t.Context().Done()
				return nil, net.ErrClosed
			},
		}
		c := must(l.Codec("", Registry))
		start := time.Now()
		for id := range int32(50) {
			s := c.Show(t.Context(), appendFrame(nil, id), 100)
			if s.Problem != fmt.Sprintf("schema id %d: %v", id, errSlow) {
				t.Fatalf("%+v", s)
			}
		}
		if waited := time.Since(start); waited != registryTimeout {
			t.Errorf("waited %v", waited)
		}
	})
}

func TestRegistryCacheIsBounded(t *testing.T) {
	r := must(newRegistry("http://127.0.0.1", ""))
	for id := range int32(2 * maxCached) {
		r.remember(schemaID{number: int64(id)}, cached{})
	}
	count := len(r.cache)
	r.remember(schemaID{number: -1}, cached{bytes: maxCachedBytes})
	r.remember(schemaID{number: -2}, cached{bytes: 1})
	if count != maxCached || len(r.cache) != 1 {
		t.Errorf("%d schemas, then %d", count, len(r.cache))
	}
}

package login

import (
	"fmt"
	"testing"
)

func TestOneUserCannotHideTheClientsOfAnother(t *testing.T) {
	all := map[string]map[string]int{}
	count := func(user, address string) {
		clients, key := entryOf(all, user, address)
		clients[key]++
	}
	for i := range 3 * maxAddresses {
		count("app", fmt.Sprint(i))
	}
	count("app", "0")
	count("billing", "0")
	if len(all["app"]) != maxAddresses+1 || all["app"][otherAddresses] != 2*maxAddresses ||
		all["app"]["0"] != 2 || all["billing"]["0"] != 1 {
		t.Errorf("got %v", all)
	}
}

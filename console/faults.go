package console

import "net/http"

// routeFaults adds /faults. Unlike the pages, it is open to other machines when the port has no
// users: tests run outside the broker's container, and test.faults.enable is an explicit opt-in.
func routeFaults(mux *http.ServeMux, o Options) {
	if o.Faults == nil {
		return
	}
	serve := func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		if o.AuthorizeAlter != nil && !o.PagesOnly && !o.AuthorizeAlter(user, r.TLS, sourceOf(r)) {
			http.Error(w, "the permission ALTER on the cluster is required", http.StatusForbidden)
			return
		}
		o.Faults.ServeHTTP(w, r)
	}
	mux.HandleFunc("/faults", serve)
	mux.HandleFunc("/faults/", serve)
}

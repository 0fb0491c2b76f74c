// Package container serves the clients of a broker that advertises localhost from a container.
//
// That address is right inside the container, and on the host if the port is published under the
// same number. [Network] recognizes the other containers, which need the address that they have
// connected to. [Monitor] notices clients that cannot use the advertised address.
//
// Both are safe for concurrent use and have bounded memory. Their locks are leaves. A Monitor has a
// timer for each client that it observes, until Close.
package container

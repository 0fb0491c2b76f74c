// Package login sets up the configured TLS and SASL for each listener, the HTTP port and the
// connections to other brokers. It connects the mechanisms of package sasl to the users and tokens
// in the metadata. Package network runs the exchange.
//
// TLS stores follow dynamic settings. SASL settings are static.
package login

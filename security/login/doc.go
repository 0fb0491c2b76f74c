// Package login gives each listener, the HTTP port and the connections to other brokers the TLS and
// SASL that the configuration names. It connects the mechanisms of package sasl to the users and
// tokens in the metadata. Package network runs the conversation.
//
// TLS stores follow dynamic settings. SASL settings are static.
package login

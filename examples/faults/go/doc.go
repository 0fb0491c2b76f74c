// Package orders is client code with tests that use package testbroker.
package orders

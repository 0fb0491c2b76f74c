//go:build interop

package security

import (
	"os"
	"testing"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

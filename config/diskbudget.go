package config

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"oncelog/internal/units"
)

// minDiskBudget rejects a number without its % or unit, which would delete nearly everything.
const minDiskBudget = 16 << 20

const diskBudgetForms = "a share of the disk from 1% to 100%, or a size of at least 16MiB, " +
	"such as 500GB"

// A DiskBudget is a value of log.disk.budget. At most one field is set; zero means no budget.
type DiskBudget struct {
	Percent float64 // of each disk
	Bytes   int64   // for the node
}

var percentSyntax = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\d+(?:\.\d+)?) *%$`)
})

// ParseDiskBudget parses a percentage, a size or "". The units K to P are powers of 1000, and Ki to
// Pi powers of 1024. They may be in any case and may end in B.
func ParseDiskBudget(text string) (DiskBudget, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return DiskBudget{}, nil
	}
	if m := percentSyntax().FindStringSubmatch(text); m != nil {
		if n, _ := strconv.ParseFloat(m[1], 64); n >= 1 && n <= 100 {
			return DiskBudget{Percent: n}, nil
		}
	} else if n, err := units.ParseSize(text); err == nil && n >= minDiskBudget && n < 1<<62 {
		return DiskBudget{Bytes: n}, nil
	}
	return DiskBudget{}, errors.New("a disk budget must be " + diskBudgetForms)
}

var diskBudget = rule{
	allowed: "=" + diskBudgetForms,
	check: func(name string, v value) error {
		if _, err := ParseDiskBudget(v.text); err != nil {
			return invalid(name, v.text, "Value must be "+diskBudgetForms)
		}
		return nil
	},
}

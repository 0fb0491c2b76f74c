package apply

import (
	"cmp"
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/survey"
)

// ReadSerial returns the controller's latest value of [declare.SerialSetting], or 0.
func ReadSerial(ctx context.Context, c survey.Cluster) (int64, error) {
	if err := catchUp(ctx, c); err != nil {
		return 0, err
	}
	rows, err := describeConfigs(ctx, c, kmsg.ConfigResourceTypeBroker, []string{""})
	if err != nil {
		return 0, err
	}
	for _, e := range rows[0].Configs {
		if e.Name == declare.SerialSetting {
			return strconv.ParseInt(*cmp.Or(e.Value, new("0")), 10, 64)
		}
	}
	return 0, survey.CodeError(rows[0].ErrorCode, rows[0].ErrorMessage)
}

// WriteSerial sets that setting.
func WriteSerial(ctx context.Context, c survey.Cluster, serial int64) error {
	value := strconv.FormatInt(serial, 10)
	return survey.SetDefaults(ctx, c, map[string]*string{declare.SerialSetting: &value}, false)
}

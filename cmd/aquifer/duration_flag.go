package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"time"

	"github.com/alecthomas/kong"
)

// leadingDays splits a duration such as 1d12h. Four digits keep the days far from an overflow.
var leadingDays = regexp.MustCompile(`^(\d{1,4}(?:\.\d+)?)d(\d.*)?$`)

// decodeDuration is the kong.MapperFunc of every time.Duration flag.
func decodeDuration(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("duration", &text); err != nil {
		return err
	}
	d, err := parseDuration(text)
	if err != nil {
		return fmt.Errorf("must be a duration such as 30s, 90m, 12h or 7d, got %q", text)
	}
	target.SetInt(int64(d))
	return nil
}

// parseDuration is time.ParseDuration with the unit d, for 24 hours.
func parseDuration(text string) (time.Duration, error) {
	if match := leadingDays.FindStringSubmatch(text); match != nil {
		days, _ := strconv.ParseFloat(match[1], 64) // the pattern has checked it
		text = fmt.Sprintf("%fh%s", 24*days, match[2])
	}
	return time.ParseDuration(text)
}

package settings

import (
	"reflect"
	"strings"
)

// The names below are for the external tests, which read settings through package node.

const (
	RouteRPS, RouteMaxConcurrent, RouteTimeout = routeRPS, routeMaxConcurrent, routeTimeout

	RouteNameRule, RouteURLRule, MaxWaitRule, MaxBodyRule = routeNameRule, routeURLRule, maxWaitRule, maxBodyRule
	RPSRule, MaxConcurrentRule, WeightRule                = rpsRule, maxConcurrentRule, weightRule
)

var ValidURL = validURL

func (s Setting) IsList() bool { return s.value.Kind() == reflect.Slice }

func (s Setting) IsUnboundedNumber() bool {
	return (s.value.CanInt() || s.value.CanFloat()) && s.bounds() == "" && !s.acceptsAuto()
}

func (s Setting) HasDurationOrSizeDefault() bool {
	_, isNumber := parseNumber(s.Default, "")
	return isNumber && (nanosIn(s.Unit) > 0 || bytesIn(strings.ToLower(s.Unit)) > 0)
}

package api

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func usageView(report ganginfo.UsageReport, q ganginfo.UsageQuery) client.GPUUsage {
	rowView := detailedUsageRowView
	if q.OrganizationOf != "" { // the details of an organization's usage would reveal the gangs of other tenants
		rowView = usageRowView
	}
	var total ganginfo.UsageRow
	for i := range report.Rows {
		total.Add(report.Rows[i].UsageTotals)
	}
	return client.GPUUsage{
		From: gang.Millis(report.From), Until: gang.Millis(report.Until), Rows: convertAll(report.Rows, rowView), Total: rowView(total),
		Capacity: capacityView(report, total.GPUMillis), UnchargedGPUMillis: total.UnchargedMillis, OmittedGPUMillis: report.OmittedMillis,
	}
}

func usageRowView(r ganginfo.UsageRow) client.GPUUsageRow {
	return client.GPUUsageRow{
		Period: r.Period, Organization: r.Organization, Tenant: r.Tenant, Tier: r.Tier, Model: r.Model, Submitter: r.Submitter, User: r.User,
		GPUMillis: r.GPUMillis, GPUHours: float64(r.GPUMillis) / float64(time.Hour.Milliseconds()), Cost: float64(r.CostMicros) / 1e6,
		UnchargedGPUMillis: r.UnchargedMillis,
	}
}

func detailedUsageRowView(r ganginfo.UsageRow) client.GPUUsageRow {
	row := usageRowView(r)
	row.Utilization = utilizationView(r.Utilization)
	row.Split = &client.GPUTimeSplit{
		UsefulMillis:  r.WorkMillis - r.LostMillis,
		LoadingMillis: r.LoadingMillis,
		LostMillis:    r.LostMillis,
		UnknownMillis: r.GPUMillis - r.WorkMillis - r.LoadingMillis,
	}
	return row
}

func capacityView(report ganginfo.UsageReport, heldMillis int64) *client.GPUCapacity {
	if len(report.Unused) == 0 {
		return nil
	}
	out := &client.GPUCapacity{RecordedFrom: gang.Millis(report.CapacityFrom)}
	for _, r := range report.Unused {
		out.Unused = append(out.Unused, client.UnusedGPUTime(r))
		out.TotalUnused.IdleMillis += r.IdleMillis
		out.TotalUnused.UnavailableMillis += r.UnavailableMillis
	}
	out.GPUMillis = heldMillis + out.TotalUnused.IdleMillis + out.TotalUnused.UnavailableMillis
	return out
}

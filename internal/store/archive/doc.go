// Package archive stores finished gangs and videos in the blob store after they are removed from Consul, and indexes
// them for lists and idempotency keys.
//
//	ended/../ID.json           the gang's final status, as the API returns it
//	ended-in/HOUR/ID           the UTC hour in which it ended, used for expiry
//	ended-kept/HOUR/ID         the same, once expiry has kept the gang because it has files
//	index/ended/SCOPE/../ENTRY an empty object in each list that contains the gang
//	index/ended/progress.json  the hours that may hold gangs without index entries
//	index/ended/NAME.json      the same for another Backfill
//	index/keys/DAY/../KEY.ID   the gangs submitted with an idempotency key
//	index/deleted/DAY/../ID..  videos that were deleted from the archive
//
// Videos have the same layout, with ended-videos in place of ended.
package archive

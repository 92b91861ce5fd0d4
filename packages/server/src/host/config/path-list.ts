/** A setting that lists several paths, with a colon between them. */

/** Only a colon before an absolute path separates, because the name of a backup may contain a time, and a path a drive. */
export function splitPaths(list: string, platform: string = process.platform): string[] {
  return list.split(platform === 'win32' ? /(?<!(?:^|:|\?\\)[a-z]):(?=[\\/]|[a-z]:[\\/])/i : /:(?=\/)/)
}

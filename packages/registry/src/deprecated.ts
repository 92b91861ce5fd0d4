/** Released names that have been replaced. */
import type { LeafStamp, StampedKeyEvent } from './registry.ts'
import {
  openRootAttestation,
  rangeContains,
  routingKeyOf,
  type KeyRange,
  type RootAttestation,
} from './verify/group-directory.ts'
import { alignSplitKey } from './verify/group-orders.ts'
import { syncRegistry, type SyncedEvent, type SyncedRegistry } from './verify/root-attestation.ts'

/** @deprecated Use {@link routingKeyOf}. */
export const placeOf = routingKeyOf
/** @deprecated Use {@link rangeContains}. */
export const servesPlace = rangeContains
/** @deprecated Use {@link alignSplitKey}. */
export const splitPlace = alignSplitKey
/** @deprecated Use {@link openRootAttestation}. */
export const openRootWord = openRootAttestation
/** @deprecated Use {@link syncRegistry}. */
export const followRoot = syncRegistry

/** @deprecated Use {@link KeyRange}. */
export type PlaceRange = KeyRange
/** @deprecated Use {@link RootAttestation}. */
export type RootWord = RootAttestation
/** @deprecated Use {@link SyncedRegistry}. */
export type FollowedRoot = SyncedRegistry
/** @deprecated Use {@link SyncedEvent}. */
export type FollowedEvent = SyncedEvent

// The surface of the first release lists these two as interfaces.
/** @deprecated Use {@link LeafStamp}. */
export interface LogPlace extends LeafStamp {}
/** @deprecated Use {@link StampedKeyEvent}. */
export interface PlacedKeyEvent extends StampedKeyEvent {}

/** Takes files that are dropped anywhere on the page. A browser would otherwise replace the page by the file. */
import { droppedFiles, type PickedFile } from '../audit/drop/picked-files.ts'

/** @param onDrop - `isOwn`: the files were dropped on the bar of trusted items. */
export function takeDrops(onDrop: (files: AsyncIterable<PickedFile[]>, isOwn: boolean) => void): void {
  const { dataset } = document.documentElement
  const hasFiles = ({ dataTransfer }: DragEvent): boolean => dataTransfer?.types.includes('Files') === true
  const zoneOf = ({ target }: DragEvent): 'field' | 'trust' | 'page' => {
    const isIn = (selector: string): boolean => target instanceof Element && target.closest(selector) !== null
    // A field such as that of the policy chain takes its own file.
    return isIn('form input[type=file]') ? 'field' : isIn('.trust') ? 'trust' : 'page'
  }
  addEventListener('dragover', (event) => {
    if (!hasFiles(event)) return
    dataset['drop'] = zoneOf(event)
    if (zoneOf(event) !== 'field') event.preventDefault()
  })
  addEventListener('dragleave', ({ relatedTarget }) => {
    if (relatedTarget === null) delete dataset['drop']
  })
  addEventListener('drop', (event) => {
    delete dataset['drop']
    if (!hasFiles(event) || zoneOf(event) === 'field') return
    event.preventDefault()
    onDrop(droppedFiles(event.dataTransfer!), zoneOf(event) === 'trust')
  })
}
